// The mock's alarms and their journal. Alarms are raised and cleared by their limits or by a test,
// and users can acknowledge, shelve and unshelve them.
//
// It models only what the UI can see. Delays, latches and chatter are in the real state machine
// (`raft/alarm`).

import { create } from '@bufbuild/protobuf';
import { AlarmJournalEntrySchema, AlarmStatusSchema } from '../src/gen/labkeeper/v1/alarm_pb.js';
import { CLASSES } from './site.mjs';
import { kindOf } from './wire.mjs';

const PRIORITIES = ['critical', 'high', 'medium', 'low'];
const LETTERS = {
  normal: 'A',
  unacknowledged: 'B',
  acknowledged: 'C',
  returned: 'D',
  shelved: 'E',
  out_of_service: 'G',
};
const FLOOD_SIZE = 200;
const HOUR = 3_600_000;
const ns = (ms) => BigInt(Math.round(ms)) * 1_000_000n;

export class Alarms {
  constructor(lab) {
    const began = Date.now();
    this.lab = lab;
    this.all = new Map();
    for (const tag of lab.tags)
      for (const config of tag.alarms ?? []) this.add(tag, config, initialState(config, began));
    this.journal = initialJournal([...this.all.values()], began);
  }

  add(tag, config, more) {
    const path = `${tag.tag}/${config.name}`;
    this.all.set(path, { config, tag, path, comments: [], ...more });
  }

  /** Evaluates every limit. `now` is UTC in ms. */
  poll(now) {
    for (const alarm of this.all.values()) {
      const isActive = alarm.forced ?? exceedsLimit(alarm.config, alarm.tag.value);
      if (isActive !== alarm.active) {
        Object.assign(alarm, { active: isActive, since: now });
        if (isActive)
          Object.assign(alarm, {
            occurrence: alarm.occurrence + 1n,
            raised: now,
            acknowledged: false,
            by: '',
          });
        this.record(alarm, isActive ? 'RAISED' : 'CLEARED', { isAnnounced: isActive });
      }
      if (alarm.shelf && alarm.shelf.until <= now) {
        // An alarm that is still active when its shelving expires needs acknowledgement.
        Object.assign(alarm, { shelf: undefined, since: now, acknowledged: !alarm.active, by: '' });
        this.record(alarm, 'UNSHELVED-AUTO', { isAnnounced: alarm.active });
      }
    }
  }

  /** Forces an alarm's condition for a test, regardless of the tag's value. */
  force(path, isActive) {
    this.all.get(path).forced = isActive;
    this.poll(Date.now());
  }

  /** Starts a flood, or removes it along with its journal entries. */
  flood(isFlooded) {
    for (let i = 0; i < FLOOD_SIZE; i++) {
      const tag = this.lab.tags[(i * i) % this.lab.tags.length];
      const config = {
        name: `drill_${i + 1}`,
        type: 'hi',
        priority: PRIORITIES[Math.min(3, Math.ceil(Math.sqrt(i / 12)))],
        guidance: '',
      };
      if (isFlooded)
        this.add(tag, config, { ...initialState({ since: 0 }, Date.now()), forced: true });
      else this.all.delete(`${tag.tag}/${config.name}`);
    }
    this.journal = this.journal.filter(({ alarm }) => !alarm.includes('/drill_'));
    this.poll(Date.now());
  }

  record(alarm, transition, { isAnnounced = false, actor = '', text = '' } = {}) {
    this.journal.push(
      entryOf(alarm, transition, Date.now(), {
        isAnnounced: isAnnounced && !isSuppressed(alarm),
        actor,
        text,
      }),
    );
  }

  /**
   * Lists the alarms that are not normal: unacknowledged first, then by priority, then oldest
   * first.
   */
  list(all) {
    const urgency = (alarm) => [
      isSuppressed(alarm),
      alarm.acknowledged,
      PRIORITIES.indexOf(alarm.config.priority),
      alarm.raised,
    ];
    const byUrgency = (a, b) =>
      urgency(a).reduce((order, each, i) => order || Number(each) - Number(urgency(b)[i]), 0);
    // prettier-ignore
    return [...this.all.values()].filter((alarm) => all || stateOf(alarm) !== 'normal').sort(byUrgency).map(statusOf);
  }

  /** The journal, newest first, numbered from 1. */
  entries(limit, before) {
    const numbered = this.journal.map((entry, i) => ({ ...entry, number: BigInt(i + 1) }));
    // prettier-ignore
    return numbered.filter(({ number }) => !before || number < before).slice(-(limit || 100)).reverse();
  }

  /** Applies a user's operation, and returns the alarm's new state or an error. */
  operation(op, { alarm: path, occurrence, actor, reason, comment, untilUnixNs }) {
    const alarm = this.all.get(path);
    if (!alarm)
      return refused(
        'LAB7101',
        `${path} is not an alarm of this site`,
        'Look at the names with `labkeeper alarms --all`.',
      );
    const now = Date.now();
    const text = reason ?? comment ?? '';
    const acknowledgement = { acknowledged: true, by: actor, acknowledgedAt: now, since: now };
    if (op === 'acknowledge') {
      if (occurrence !== alarm.occurrence)
        return refused(
          'LAB7102',
          `${path}: its current occurrence is ${alarm.occurrence}`,
          'Look at it again.',
        );
      Object.assign(alarm, acknowledgement);
    } else if (!text && ['shelve', 'out-of-service', 'comment'].includes(op))
      return refused('LAB7103', `${path}: a reason is needed`, 'Say why.');
    else if (op === 'shelve') {
      const until = untilUnixNs === undefined ? Infinity : Number(untilUnixNs / 1_000_000n);
      const max = CLASSES[alarm.config.class]?.maxShelveMs ?? 8 * HOUR;
      if (until > now + max)
        return refused(
          'LAB7105',
          `${path}: shelving must end in the future, after ${max / 1000} s at most`,
          'Take less.',
        );
      alarm.shelf = { until, by: actor, reason };
    } else if (op === 'unshelve') Object.assign(alarm, { shelf: undefined, ...acknowledgement });
    else if (op === 'out-of-service') alarm.out = { sinceUnixNs: ns(now), by: actor, reason };
    else if (op === 'return-to-service') alarm.out = undefined;
    if (text)
      alarm.comments.push({ timeUnixNs: ns(now), occurrence: alarm.occurrence, by: actor, text });
    this.record(alarm, TRANSITIONS[op], { actor, text });
    return { alarm: statusOf(alarm) };
  }
}

// prettier-ignore
const TRANSITIONS = { acknowledge: 'ACK', shelve: 'SHELVED', unshelve: 'UNSHELVED', 'out-of-service': 'OOS', 'return-to-service': 'RTS', reset: 'RESET', comment: 'COMMENT' };

const refused = (code, message, remedy) => ({ error: { code, message, remedy } });

/** Returns an alarm's state at the mock's start. */
function initialState({ since, acknowledgedBy, ended }, began) {
  const raised = began - since;
  const occurrence = since > 0 ? 1n : 0n;
  // prettier-ignore
  return { active: since > 0 && !ended, occurrence, raised, since: ended ? began - ended : raised, acknowledged: !since || !!acknowledgedBy, by: acknowledgedBy ?? '', acknowledgedAt: raised + 60_000 };
}

/**
 * Builds the previous day's journal: a few occurrences of each alarm, one chattering alarm, and the
 * alarms that are still active.
 */
function initialJournal(alarms, began) {
  const entries = alarms.flatMap((alarm, i) => {
    const times = Array.from(
      { length: (i * 3) % 8 },
      (_, n) => began - HOUR - ((i * 7919 + n * 104_729) % 1380) * 60_000,
    );
    // prettier-ignore
    const pastEntries = times.flatMap((at) => [entryOf(alarm, 'RAISED', at, { isAnnounced: true, state: 'unacknowledged' }), entryOf(alarm, 'ACK', at + 90_000, { actor: i % 2 ? 'ann' : 'ben', state: 'acknowledged' }), entryOf(alarm, 'CLEARED', at + 240_000, { state: 'normal' })]);
    const currentEntries =
      alarm.occurrence > 0n
        ? [entryOf(alarm, 'RAISED', alarm.raised, { isAnnounced: true, state: 'unacknowledged' })]
        : [];
    const ackEntries = alarm.by
      ? [entryOf(alarm, 'ACK', alarm.acknowledgedAt, { actor: alarm.by })]
      : [];
    return [...pastEntries, ...currentEntries, ...ackEntries];
  });
  const chattering = alarms.find(({ path }) => path.endsWith('flow/low'));
  const chatter = [0, 1, 2].map((n) =>
    entryOf(chattering, 'CHATTERING', began - 5 * HOUR + n * 60_000, {
      text: '9 times',
      state: 'normal',
    }),
  );
  return [...entries, ...chatter].sort((a, b) => Number(a.timeUnixNs - b.timeUnixNs));
}

function entryOf(
  alarm,
  transition,
  at,
  { isAnnounced = false, actor = '', text = '', state = stateOf(alarm) } = {},
) {
  const { path, occurrence, config, tag } = alarm;
  // prettier-ignore
  return create(AlarmJournalEntrySchema, { timeUnixNs: ns(at), alarm: path, occurrence, transition, state, priority: config.priority, severity: 1, value: { kind: kindOf(tag) }, announced: isAnnounced, actor, text });
}

function exceedsLimit(
  { type, limit, lo = type === 'lo' ? limit : undefined, hi = type === 'hi' ? limit : undefined },
  value,
) {
  return (lo !== undefined && value <= lo) || (hi !== undefined && value >= hi);
}

const isSuppressed = ({ shelf, out }) => Boolean(shelf || out);

function stateOf(alarm) {
  if (alarm.out) return 'out_of_service';
  if (alarm.shelf) return 'shelved';
  if (alarm.active) return alarm.acknowledged ? 'acknowledged' : 'unacknowledged';
  return alarm.acknowledged ? 'normal' : 'returned';
}

function statusOf(alarm) {
  const {
    config,
    tag,
    path,
    occurrence,
    active,
    acknowledged,
    by,
    acknowledgedAt,
    raised,
    since,
    shelf,
    out,
    comments,
  } = alarm;
  const state = stateOf(alarm);
  return create(AlarmStatusSchema, {
    alarm: path,
    state,
    letter: LETTERS[state],
    priority: config.priority,
    occurrence,
    active,
    acknowledged,
    ...(by && { acknowledgedBy: by, acknowledgedUnixNs: ns(acknowledgedAt) }),
    severity: 1,
    ...(occurrence > 0n && { raisedUnixNs: ns(raised) }),
    sinceUnixNs: ns(since),
    value: { kind: kindOf(tag) },
    unit: tag.unit,
    ...(shelf && {
      shelf: {
        untilUnixNs: ns(Math.min(shelf.until, Date.now() + 28_800_000)),
        by: shelf.by,
        reason: shelf.reason,
      },
    }),
    ...(out && { outOfService: out }),
    comments: comments.slice(-5),
    action: config.guidance,
    consequence: config.consequence ?? '',
    ...(config.responseTimeMs && { responseTimeMs: BigInt(config.responseTimeMs) }),
  });
}
