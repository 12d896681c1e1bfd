// The state machine for writing to one tag, from the operator's first keystroke to the outcome.
// This module does no I/O.
//
//              begin             review                 confirm              finished
//   (none) ----------> editing ----------> review -----------------> sent ----------> sent, final
//                         ^  \               |  ^ \                                       |
//                         |   +---<--- back -+  |  +-- select --> selected -- confirm --> |
//                         |                     +---- selection expired ---+              |
//                         +------------------------------ begin --------------------------+
//
// Setpoints, switches and actions differ in their input and request, but share this flow. Each tag
// has its own flow, so switching tags loses no input. The requested value is never shown as the
// tag's value; only the site reports that. This module does not depend on HTTP, the DOM or other
// tags.

import { create } from '@bufbuild/protobuf';
import { numberOf } from '../data/store';
import {
  type Command,
  CommandState,
  type RunActionRequest,
  RunActionRequestSchema,
  type SetSetpointRequest,
  SetSetpointRequestSchema,
  WaitLevel,
} from '../gen/labkeeper/v1/command_pb.js';
import { Access, type Tag } from '../gen/labkeeper/v1/site_pb.js';
import type { TagReading } from '../gen/labkeeper/v1/tag_pb.js';
import type { Value } from '../gen/labkeeper/v1/value_pb.js';
import { defaultText } from './argument-types';
import {
  argumentsJson,
  type ArgumentTexts,
  namedParameters,
  parseArguments,
  type Signature,
  valueParameter,
} from './arguments';
import { formatSetpoint, type Labels, parseEntry, takesSetpoint } from './entry';
import { isFinished, later } from './progress';
import { isRampActive, RATE_UNITS, type RateUnit } from './ramp';

/**
 * How long a command stays valid, in ms: three times an election (1 s) plus a takeover (2 s). It is
 * never executed later.
 */
export const DEADLINE_MS = 10_000;
/**
 * How long a node may wait for the commit before it responds, in ms. It allows for one election.
 * Later states are polled.
 */
export const COMMIT_MS_MAX = 1_000;

const RATE_DIGITS = 10;

/** A target value, one of two states, or an action that must not be repeated. */
export type Kind = 'setpoint' | 'switch' | 'action';

/** The parts of a tag's configuration that affect writes. */
export type TagConfig = Pick<Tag, 'access' | 'action' | 'safe' | 'selectMs' | 'verify'>;

export interface ErrorInfo {
  code: string;
  message: string;
  remedy: string;
}

interface Draft {
  tag: string;
  type: string;
  labels: Labels;
  kind: Kind;
  /** Undefined until the configuration is loaded. The site then rejects invalid commands. */
  config: TagConfig | undefined;
  text: string;
  /** Empty unless the tag is an action with named arguments. */
  argumentTexts: ArgumentTexts;
  /** The types of the arguments. Empty if the site knows only their names. */
  signature: Signature;
  reason: string;
  /** The typed ramp rate, or an empty string for the tag's own. */
  rate: string;
  rateUnit: RateUnit;
  /** The rate of the ramp that was active at the start, in units per second. */
  rampRatePerS: number | undefined;
  /** Whether `rate` is that rate, and was not typed. */
  isRateInherited: boolean;
  /**
   * The device's value (or else the setpoint) and the setpoint's revision at the start. A different
   * revision later is a conflict.
   */
  seen: { value: Value | undefined; revision: bigint };
}

/**
 * A select-before-operate reservation. The site knows the value to be written and blocks other
 * writers.
 */
export interface Selection {
  /** The id of the command that will follow. */
  id: string;
  actor: string;
  /** Expiry in site time (UTC, ms). Undefined until a node has confirmed the selection. */
  untilMs: number | undefined;
}

/** The request id, the user, and the current site time (UTC, ms). */
interface RequestContext {
  id: string;
  actor: string;
  siteMs: number;
}

type ReviewFlow = {
  stage: 'review';
  value: Value;
  selection?: Selection;
  error?: ErrorInfo;
} & Draft;

export type Flow =
  | ({ stage: 'editing'; problem: string } & Draft)
  | ReviewFlow
  | {
      stage: 'sent';
      tag: string;
      kind: Kind;
      from: Value | undefined;
      /** The next draft starts with them. */
      argumentTexts: ArgumentTexts;
      request: SetSetpointRequest | RunActionRequest;
      /** Whether a readback follows the write. Otherwise the command ends when it is written. */
      isVerified: boolean;
      /** When the operator confirmed, by the site's clock: UTC, ms. */
      requestedMs: number;
      command: Command | undefined;
      /**
       * Why the state after `command` is unknown. Either no node responded, or no node accepted the
       * request.
       */
      error: ErrorInfo | undefined;
      /** Whether no more updates will come. */
      finished: boolean;
    };

export function kindOf(type: string, config: Pick<TagConfig, 'action'> | undefined): Kind {
  if (config?.action) return 'action';
  return type === 'bool' ? 'switch' : 'setpoint';
}

/**
 * Checks whether a draft may begin. The tag must accept setpoints, and no command may be in flight,
 * except a ramp, which a new target replaces.
 */
export function canStart(reading: TagReading, flow: Flow | undefined): boolean {
  return takesSetpoint(reading) && canStartSafe(reading, flow);
}

/** Like `canStart`, for the safe value or a safe action, which pass a write hold. */
export function canStartSafe(reading: TagReading, flow: Flow | undefined): boolean {
  return !flow || (flow.stage === 'sent' && (flow.finished || isRampActive(reading.ramp)));
}

/**
 * Starts a draft with the current setpoint, and with the rate of an active ramp. `readback` is the
 * device's value.
 */
export function begin(
  reading: TagReading,
  readback?: Value,
  config?: TagConfig,
  previous?: Flow,
): Flow {
  const { tag, type, labels, setpoint } = reading;
  const { signature } = reading;
  const argumentTexts = new Map(
    namedParameters(reading).map((name, index) => {
      const initial = signature[index] ? defaultText(signature[index]) : '';
      return [name, previous?.argumentTexts.get(name) ?? initial];
    }),
  );
  const kind = reading.parameters.length + signature.length > 0 ? 'action' : kindOf(type, config);
  const seen = { value: readback ?? setpoint?.value, revision: setpoint?.revision ?? 0n };
  const needsValue =
    argumentTexts.size === 0 && (config?.action?.needsValue || reading.parameters.length > 0);
  const actionText = needsValue ? '' : defaultActionValue(type);
  const text =
    kind === 'action' ? actionText : setpoint?.value ? editable(setpoint.value, labels) : '';
  const rampRatePerS = isRampActive(reading.ramp) ? reading.ramp?.ratePerS : undefined;
  return {
    stage: 'editing',
    tag,
    type,
    labels,
    kind,
    config,
    text,
    argumentTexts,
    signature,
    reason: '',
    rate: rampRatePerS ? editableRate(rampRatePerS) : '',
    rateUnit: 'min',
    rampRatePerS,
    isRateInherited: Boolean(rampRatePerS),
    seen,
    problem: '',
  };
}

/** Completes a draft that began before the configuration was loaded. */
export function configure(flow: Flow, config: TagConfig | undefined): Flow {
  return flow.stage === 'sent' || flow.config || !config
    ? flow
    : { ...flow, config, kind: kindOf(flow.type, config) };
}

/** Applies the operator's input. During review, only the reason can change. */
export function edit(
  flow: Flow,
  change: Partial<Pick<Draft, 'text' | 'argumentTexts' | 'reason' | 'rate' | 'rateUnit'>>,
): Flow {
  if (flow.stage === 'review')
    return change.reason === undefined ? flow : { ...flow, reason: change.reason };
  if (flow.stage !== 'editing') return flow;

  const { rate = flow.rate, rateUnit = flow.rateUnit } = change;
  const isRateInherited = flow.isRateInherited && rate === flow.rate && rateUnit === flow.rateUnit;
  return { ...flow, ...change, isRateInherited, problem: '' };
}

/** Moves to the review stage, or reports why the input is invalid. */
export function review(flow: Flow): Flow {
  if (flow.stage !== 'editing') return flow;
  const { problem: _, ...draft } = flow;
  const { problem } = parseArguments(flow.argumentTexts, flow.signature);
  if (problem) return { ...flow, problem };
  const entry = parseEntry(valueText(flow) ?? flow.text, flow.type, flow.labels);
  if (entry.value && Number.isNaN(requestedRate(flow)))
    return { ...flow, problem: 'Type a rate above 0, or leave it empty.' };
  return entry.value
    ? { ...draft, stage: 'review', value: entry.value }
    : { ...flow, problem: entry.problem };
}

/** Returns the text of an argument that is sent as the value of the action's tag. */
function valueText(draft: Draft): string | undefined {
  const parameter = valueParameter(draft);
  if (!parameter) return undefined;

  const text = draft.argumentTexts.get(parameter.name) ?? '';
  return parameter.optional && text.trim() === '' ? undefined : text;
}

/**
 * Returns the rate of the form in units per second. It is undefined if there is none, and NaN if it
 * is invalid.
 */
export function requestedRate(draft: Draft & { value?: Value }): number | undefined {
  const { rate, rateUnit, value } = draft;
  if (draft.isRateInherited) {
    // The rate of a slow measurement must not delay the way to safety.
    return value && isSafe(value, draft.config) ? undefined : draft.rampRatePerS;
  }

  if (rate.trim() === '') return undefined;
  const perS = numberOf(parseEntry(rate, 'f64').value) / RATE_UNITS[rateUnit];
  return perS > 0 ? perS : NaN;
}

/** Returns from review to editing, keeping the input. */
export function back(flow: Flow): Flow {
  if (flow.stage !== 'review') return flow;
  const { value: _, selection: __, error: ___, ...draft } = flow;
  return { ...draft, stage: 'editing', problem: '' };
}

/**
 * Checks whether the tag must be selected before this write. The safe value never needs a
 * selection.
 */
export function needsSelection({ config, value }: ReviewFlow): boolean {
  return config?.selectMs !== undefined && !isSafe(value, config);
}

/** Returns the remaining time of the selection in ms, or 0 if there is none. */
export function selectedMs({ selection }: ReviewFlow, siteMs: number): number {
  return Math.max(0, (selection?.untilMs ?? 0) - siteMs);
}

/** Requests a selection, with the id of the command that will follow. */
export function select(flow: Flow, { id, actor, siteMs }: RequestContext): Flow {
  if (
    flow.stage !== 'review' ||
    !needsSelection(flow) ||
    isSelecting(flow) ||
    selectedMs(flow, siteMs) > 0
  )
    return flow;
  const { error: _, ...reviewed } = flow;
  return { ...reviewed, selection: { id, actor, untilMs: undefined } };
}

/** Checks whether a selection request is pending. */
export function isSelecting(flow: Flow): boolean {
  return (
    flow.stage === 'review' && flow.selection !== undefined && flow.selection.untilMs === undefined
  );
}

/** Applies the result of a selection request: its expiry, or an error. */
export function applySelection(
  flow: Flow,
  id: string,
  result: { untilMs: number } | ErrorInfo,
): Flow {
  if (flow.stage !== 'review' || flow.selection?.id !== id) return flow;
  const { selection, error: _, ...reviewed } = flow;
  return 'untilMs' in result
    ? { ...reviewed, selection: { ...selection, untilMs: result.untilMs } }
    : { ...reviewed, error: result };
}

/** Builds the request for the command that the operator confirmed. */
export function confirm(flow: Flow, context: RequestContext): Flow {
  if (flow.stage !== 'review' || (needsSelection(flow) && selectedMs(flow, context.siteMs) === 0))
    return flow;
  const { tag, kind, config, value, seen, reason, argumentTexts } = flow;
  const isNamed = argumentTexts.size > 0 && valueText(flow) === undefined;
  const fields = {
    id: flow.selection?.id ?? context.id,
    tag,
    ...(isNamed ? { argumentsJson: argumentsJson(argumentTexts, flow.signature) } : { value }),
    deadlineUnixMs: BigInt(Math.round(context.siteMs) + DEADLINE_MS),
    wait: WaitLevel.COMMITTED,
    waitMsMax: COMMIT_MS_MAX,
    actor: context.actor,
    reason,
  };
  return {
    stage: 'sent',
    tag,
    kind,
    from: seen.value,
    argumentTexts,
    request:
      kind === 'action'
        ? create(RunActionRequestSchema, fields)
        : create(SetSetpointRequestSchema, {
            ...fields,
            expectedRevision: seen.revision,
            rampPerS: requestedRate(flow),
          }),
    isVerified:
      config?.verify !== undefined || (kind !== 'action' && config?.access !== Access.WRITE),
    requestedMs: context.siteMs,
    command: undefined,
    error: undefined,
    finished: false,
  };
}

/** Applies a command update from the site. Updates for other commands are ignored. */
export function applyUpdate(flow: Flow, command: Command): Flow {
  if (flow.stage !== 'sent' || flow.request.id !== command.id) return flow;
  const latest = later(flow.command, command);
  return {
    ...flow,
    command: latest,
    error: undefined,
    finished: isFinished(latest, flow.isVerified),
  };
}

/**
 * Records an error. `finished` means that no more updates will come. A finished flow does not
 * change.
 */
export function fail(flow: Flow, id: string, error: ErrorInfo, finished: boolean): Flow {
  if (flow.stage !== 'sent' || flow.request.id !== id || flow.finished) return flow;
  return { ...flow, error, finished };
}

/** Checks whether the tag's setpoint has changed since the operator began the draft. */
export function hasConflict(flow: Flow, { setpoint }: TagReading): boolean {
  return flow.stage !== 'sent' && (setpoint?.revision ?? 0n) !== flow.seen.revision;
}

/** Returns a sentence for screen readers, or an empty string if there is nothing to announce. */
export function announcement(flow: Flow): string {
  if (flow.stage !== 'sent') return '';
  const { command, error } = flow;
  const subject =
    flow.kind === 'action'
      ? `Action ${flow.tag}`
      : `Setpoint ${formatSetpoint(flow.request.value)} of ${flow.tag}`;
  if (error) return `${subject}: ${error.message}`;
  const suffix = command?.error ? `. ${command.error.code} ${command.error.message}` : '';
  return `${subject}: ${STATE_ANNOUNCEMENTS[command?.state ?? CommandState.RECEIVED]}${suffix}`;
}

const STATE_ANNOUNCEMENTS: Record<CommandState, string> = {
  [CommandState.UNSPECIFIED]: 'requested',
  [CommandState.RECEIVED]: 'requested',
  [CommandState.VALIDATED]: 'requested',
  [CommandState.COMMITTED]: 'committed',
  [CommandState.DISPATCHED]: 'dispatched to the owner',
  [CommandState.WRITTEN]: 'written to the device',
  [CommandState.VERIFIED]: 'verified',
  [CommandState.REJECTED]: 'rejected',
  [CommandState.EXPIRED]: 'expired, not written',
  [CommandState.SUPERSEDED]: 'superseded by a newer one',
  [CommandState.CANCELLED]: 'cancelled',
  [CommandState.FAILED]: 'failed',
  [CommandState.VERIFY_FAILED]: 'written, but not verified',
  [CommandState.UNKNOWN]: 'outcome unknown',
};

/** Checks whether this is the tag's safe value. */
export function isSafe(value: Value, config: Pick<TagConfig, 'safe'> | undefined): boolean {
  const safe = config?.safe;
  if (!safe) return false;
  return value.kind.case === 'text'
    ? value.kind.value === safe.kind.value
    : numberOf(value) === numberOf(safe);
}

/** Formats a rate per minute for an input field, without the digits of a rounding error. */
function editableRate(perS: number): string {
  return String(Number((perS * RATE_UNITS.min).toPrecision(RATE_DIGITS)));
}

/** Returns the default value that an action writes. */
function defaultActionValue(type: string): string {
  return type === 'bool' ? 'on' : '1';
}

/** Formats a value for an input field, with all its digits and an ASCII minus. */
export function editable(value: Value, labels?: Labels): string {
  return value.kind.case === 'number' ? String(value.kind.value) : formatSetpoint(value, labels);
}
