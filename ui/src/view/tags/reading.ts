// Formats one row of the tag table: the value, its trust level, its age and its setpoint. This
// module does no I/O.

import { type Flow } from '../../command/flow';
import { formatPresentSetpoint, formatValue, isWritable } from '../../command/entry';
import { isFailure, isFinal, nameOf } from '../../command/progress';
import type { TagStore } from '../../data/store';
import { formatLive, formatUnit } from '../../format/number';
import { GLYPHS, type Trust, trustOf } from '../../format/quality';
import { formatAge, formatZonedClock } from '../../format/time';
import { CommandState } from '../../gen/labkeeper/v1/command_pb.js';
import { Access, type Tag } from '../../gen/labkeeper/v1/site_pb.js';
import { ReconcileOutcome, TagHoldReason, type TagReading } from '../../gen/labkeeper/v1/tag_pb.js';

export interface FormattedReading {
  value: string;
  unit: string;
  trust: Trust;
  glyph: string;
  quality: string;
  age: string;
  /** The tooltip: the reason and the last good value. */
  hint: string;
}

/** Formats row `id` as of `nowMs` (site time, UTC, ms). */
export function formatReading(store: TagStore, id: number, nowMs: number): FormattedReading {
  const reading = store.readings[id];
  const at = store.times[id] ?? 0;
  const { trust, text } = trustNow(store, id, nowMs);
  const number = store.values[id] ?? NaN;
  const last = store.texts.get(id) ?? formatLive(number, reading, store.spreads[id]?.size);
  // Hide a bad value, so that it cannot be mistaken for a reading.
  const value = trust === 'bad' ? '—' : last;
  return {
    value,
    unit: formatUnit(reading?.unit ?? ''),
    trust,
    glyph: GLYPHS[trust],
    quality: text,
    age: at === 0 ? '—' : formatAge(Math.max(0, nowMs - at)),
    hint:
      trust === 'good'
        ? ''
        : hintOf(
            reading?.why ? `${text}: ${reading.why}` : text,
            last,
            formatUnit(reading?.unit ?? ''),
            at,
          ),
  };
}

/** Returns the trust level of row `id` as of `nowMs`. */
export function trustNow(
  store: TagStore,
  id: number,
  nowMs: number,
): { trust: Trust; text: string } {
  const at = store.times[id] ?? 0;
  return trustOf(
    store.qualities[id] ?? 0,
    at === 0 ? 0 : nowMs - at,
    Number(store.readings[id]?.pollMs ?? 0n),
  );
}

/** Formats a setpoint for the table: its value, and its command state, hold or drift. */
export function formatSetpointCell(
  reading: TagReading,
  flow: Flow | undefined,
  config?: Pick<Tag, 'action' | 'verify'>,
): {
  value: string;
  state: string;
  kind: 'settled' | 'moving' | 'failed' | 'held' | 'drifting' | 'none';
} {
  const { setpoint } = reading;
  if (config?.action) return { value: '', state: 'action', kind: 'none' };
  if (flow?.stage === 'editing' || flow?.stage === 'review')
    return { value: flow.text, state: 'draft', kind: 'moving' };
  const value = setpoint ? formatPresentSetpoint(reading) : '';
  if (reading.hold) return { value, state: 'held', kind: 'held' };
  if (setpoint?.lost) return { value, state: 'lost', kind: 'drifting' };
  if (reading.drift) return { value, state: 'drifts', kind: 'drifting' };
  if (!setpoint) return { value: '', state: isWritable(reading) ? 'not set' : '', kind: 'none' };
  // History does not record the command state.
  if (setpoint.state === CommandState.UNSPECIFIED) return { value, state: '', kind: 'settled' };

  const state = nameOf(setpoint.state);
  // A cancelled setpoint was stopped. If an interlock did that, it has its own alarm.
  if (isFailure(setpoint.state) && setpoint.state !== CommandState.CANCELLED)
    return { value, state, kind: 'failed' };

  // Nothing can verify a write-only tag without a readback, so "written" is its last state.
  const endsWhenWritten = reading.access === Access.WRITE && !config?.verify;
  const isSettled =
    isFinal(setpoint.state) || (endsWhenWritten && setpoint.state === CommandState.WRITTEN);
  return { value, state, kind: isSettled ? 'settled' : 'moving' };
}

/**
 * Returns sentences about a tag's hold, and about its lost setpoint or its drift after a takeover.
 */
export function noticesOfTag({ unit, labels, hold, drift, setpoint }: TagReading): string[] {
  const notices: string[] = [];
  if (hold) {
    const why =
      hold.reason === TagHoldReason.DANGEROUS
        ? 'It is dangerous, and only the lease blocks a lost node’s late write.'
        : '';
    const since = hold.reason === TagHoldReason.RESTORED ? 'restore' : 'takeover';
    notices.push(
      `Held since a ${since}: it takes no setpoints until a user has checked it. ${why}`.trim(),
    );
  }
  if (setpoint?.lost) {
    const actual = `${formatValue(setpoint.lost.actual, labels)} ${formatUnit(unit)}`.trim();
    notices.push(
      `The setpoint is lost, and the device has ${actual}: ${setpoint.lost.cause || 'the cause is not known'}.`,
    );
  } else if (drift) {
    const actual = `${formatValue(drift.actual, labels)} ${formatUnit(unit)}`.trim();
    notices.push(
      `${drift.actual ? `The device had ${actual} at the takeover` : 'The device could not be read'}: ${OUTCOMES[drift.outcome]}.`,
    );
  }
  return notices;
}

const OUTCOMES: Record<ReconcileOutcome, string> = {
  [ReconcileOutcome.UNSPECIFIED]: 'the outcome is unknown',
  [ReconcileOutcome.MATCHES]: 'it matches the setpoint',
  [ReconcileOutcome.ADOPTED]: 'it was left as it is',
  [ReconcileOutcome.REASSERTED]: 'the setpoint was written again',
  [ReconcileOutcome.DRIVEN_SAFE]: 'it was set to its safe value',
  [ReconcileOutcome.HELD]: 'nothing is written until a user confirms',
  [ReconcileOutcome.UNREADABLE]: 'nothing was written',
};

function hintOf(text: string, last: string, unit: string, at: number): string {
  return at === 0 || last === '—'
    ? text
    : `${text}. Last: ${`${last} ${unit}`.trim()} at ${formatZonedClock(at)}`;
}
