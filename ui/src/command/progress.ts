// Presents a command as four steps that an operator can follow:
//
//   Requested --> Committed --> Written --> Verified
//                     \            \            \
//                      refused      expired,     verify failed, unknown
//                                   failed, superseded
//
// The states come from the site (CommandState). This module only maps them to steps.

import { readable } from '../data/audit-text';
import {
  type Command,
  CommandKind,
  CommandState,
  type Setpoint,
} from '../gen/labkeeper/v1/command_pb.js';

export type Step = {
  name: string;
  state: 'done' | 'current' | 'waiting' | 'failed' | 'stopped';
  atMs: number | undefined;
  detail: string;
};

/** The steps, each with the command state that completes it. */
const STEPS = [
  { name: 'Requested', state: CommandState.RECEIVED },
  { name: 'Committed', state: CommandState.COMMITTED },
  { name: 'Written', state: CommandState.WRITTEN },
  { name: 'Verified', state: CommandState.VERIFIED },
] as const;

const NAMES: Record<CommandState, string> = {
  [CommandState.UNSPECIFIED]: 'requested',
  [CommandState.RECEIVED]: 'requested',
  [CommandState.VALIDATED]: 'requested',
  [CommandState.COMMITTED]: 'committed',
  [CommandState.DISPATCHED]: 'dispatched',
  [CommandState.WRITTEN]: 'written',
  [CommandState.VERIFIED]: 'verified',
  [CommandState.REJECTED]: 'rejected',
  [CommandState.EXPIRED]: 'expired',
  [CommandState.SUPERSEDED]: 'superseded',
  [CommandState.CANCELLED]: 'cancelled',
  [CommandState.FAILED]: 'failed',
  [CommandState.VERIFY_FAILED]: 'not verified',
  [CommandState.UNKNOWN]: 'unknown',
};

/** Returns a short name for the state. */
export function nameOf(state: CommandState): string {
  return NAMES[state] ?? 'unknown';
}

/** Checks whether the state is final. */
export function isFinal(state: CommandState): boolean {
  return state >= CommandState.VERIFIED;
}

/**
 * Checks whether a command has finished. Without a readback, which is the default for actions, it
 * finishes when it is written.
 */
export function isFinished(
  { state, kind, endsWhenWritten }: Command,
  isVerified = kind !== CommandKind.ACTION,
): boolean {
  const hasReadback = isVerified && !endsWhenWritten;
  return isFinal(state) || (!hasReadback && state === CommandState.WRITTEN);
}

/**
 * Checks whether a command is known to be in progress. An old command whose outcome was not
 * retained has an error that says so.
 */
export function isPending(command: Command): boolean {
  return !isFinished(command) && command.error === undefined;
}

/** Checks whether the state is final and unsuccessful. */
export function isFailure(state: CommandState): boolean {
  return state > CommandState.VERIFIED;
}

/**
 * Checks whether a user has ended a command on purpose, with a stop or with a newer setpoint. That is
 * no trouble, so it gets no colour, error code or remedy.
 */
export function isEndedByUser({ state, failure }: Command): boolean {
  return state === CommandState.SUPERSEDED || Boolean(failure?.stoppedBy);
}

/** Checks whether a command has ended in a way that nobody asked for. */
export function isTrouble(command: Command): boolean {
  return isFailure(command.state) && !isEndedByUser(command);
}

/** Names a command's state. One that a user ended after it had begun is stopped, not cancelled. */
export function nameOfCommand(command: Command): string {
  const hasBegun = command.steps.some(
    ({ state }) => state === CommandState.DISPATCHED || state === CommandState.WRITTEN,
  );
  return command.failure?.stoppedBy && hasBegun ? 'stopped' : nameOf(command.state);
}

/** Says how a command has ended, with an error code only for trouble. */
export function describeEnd(command: Command): string {
  const { state, error } = command;
  if (!error) return '';
  if (state === CommandState.SUPERSEDED) return 'A newer setpoint has replaced it.';
  if (isEndedByUser(command)) return capitalised(readable(error.message));
  return `${error.code} ${readable(error.message)}`.trim();
}

/**
 * Returns a command's four steps, or three without a readback. `requestedMs` is when this UI sent
 * it (UTC, ms), if it did.
 */
export function stepsOf(
  command: Command,
  requestedMs: number | undefined,
  isVerified = command.kind !== CommandKind.ACTION,
): Step[] {
  const times = new Map(
    command.steps.map(({ state, timeUnixNs }) => [state, Number(timeUnixNs / 1_000_000n)]),
  );
  const reached = lastReachedStep(command);
  const failed = isFailure(command.state);
  const steps: Step[] = STEPS.map(({ name, state }, i) => ({
    name,
    state: i <= reached ? 'done' : i === reached + 1 ? 'current' : 'waiting',
    atMs:
      times.get(state) ??
      (i === 0 ? (requestedMs ?? times.get(CommandState.VALIDATED)) : undefined),
    detail: i <= reached || i === reached + 1 ? detailOf(command, state, i <= reached) : '',
  }));
  const next = steps[reached + 1];
  if (failed && next)
    Object.assign(next, {
      name: capitalised(nameOfCommand(command)),
      state: isTrouble(command) ? 'failed' : 'stopped',
      atMs: times.get(command.state),
      detail: isTrouble(command) ? (command.error?.code ?? '') : '',
    });
  return isVerified && !command.endsWhenWritten ? steps : steps.slice(0, -1);
}

/**
 * Returns the name of each state after the first, and how long after the first it was reached, in
 * ms.
 */
export function stagesOf(command: Command): { name: string; afterMs: number }[] {
  const { steps } = command;
  const began = steps[0]?.timeUnixNs ?? 0n;
  return steps.slice(1).map(({ state, timeUnixNs }) => ({
    name: state === command.state ? nameOfCommand(command) : nameOf(state),
    afterMs: Number((timeUnixNs - began) / 1_000_000n),
  }));
}

/**
 * Checks whether a command can still be cancelled because no owner has started it. For a setpoint,
 * this is certain only if its segment never had an owner: a lost owner may have written it without
 * reporting that.
 */
export function isCancellable({ state, kind }: Command, epoch: bigint): boolean {
  return state === CommandState.COMMITTED && (kind === CommandKind.ACTION || epoch === 0n);
}

/**
 * Returns the more advanced of two updates for one command. States only move forward, but updates
 * can arrive out of order.
 */
export function later(a: Command | undefined, b: Command): Command {
  if (!a) return b;
  if (isFinal(a.state) !== isFinal(b.state)) return isFinal(a.state) ? a : b;
  return b.state >= a.state ? b : a;
}

/** Returns the index of the last step reached. A command can fail after any step. */
function lastReachedStep(command: Command): number {
  const states = [command.state, ...command.steps.map((step) => step.state)].filter(
    (state) => state <= CommandState.VERIFIED,
  );
  const furthest = Math.max(CommandState.RECEIVED, ...states);
  return STEPS.findLastIndex((step) => step.state <= furthest);
}

function detailOf(command: Command, state: CommandState, done: boolean): string {
  if (state === CommandState.COMMITTED && done && command.logIndex > 0n)
    return `entry ${command.logIndex}`;
  if (state === CommandState.WRITTEN && command.owner)
    return done ? `by ${command.owner}` : `in progress on ${command.owner}`;
  return '';
}

export function capitalised(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1);
}

/**
 * Names the state of a setpoint. One that the device has not kept is lost, although its command was
 * verified.
 */
export function nameOfSetpoint({ state, lost }: Setpoint): string {
  return lost ? 'lost' : nameOf(state);
}

/**
 * Returns a setpoint's state in brackets, or nothing if the device has the setpoint or the state is
 * unknown.
 */
export function remarkOnSetpoint(setpoint: Setpoint): string {
  const isSettled =
    !setpoint.lost && [CommandState.UNSPECIFIED, CommandState.VERIFIED].includes(setpoint.state);
  return isSettled ? '' : `(${nameOfSetpoint(setpoint)})`;
}
