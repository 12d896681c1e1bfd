// Looks up the kind of a system alarm. `make fix` generates `system-alarms.json` from the nodes'
// declaration in `proto/model/src/system_alarm/table.rs`.

import table from './system-alarms.json';

type Kind = keyof typeof table;

export interface SystemAlarm {
  kind: Kind;
  title: string;
  remedy: string;
  /** The last part of the alarm's path. */
  subject: string;
  /** The meaning of the subject, such as "DEVICE". A word in lower case is the subject itself. */
  subjectType: string;
}

const KINDS = Object.keys(table) as Kind[];

/** Returns undefined for any other alarm, and for a kind that only a newer node knows. */
export function systemAlarmOf(path: string): SystemAlarm | undefined {
  const [area, name, subject = ''] = path.split('/');
  if (area !== 'system') return undefined;

  // Kinds with fixed subjects can share a name.
  const named = KINDS.filter((each) => table[each].name === name);
  const kind = named.find((each) => table[each].subject === subject) ?? named[0];
  if (!kind) return undefined;

  const { title, remedy } = table[kind];
  return { kind, title, remedy, subject, subjectType: table[kind].subject };
}

/** Returns the device or the program that a system alarm is about. */
export function deviceOfSystemAlarm(path: string): string | undefined {
  const alarm = systemAlarmOf(path);
  if (!alarm || !['DEVICE', 'PROGRAM'].includes(alarm.subjectType)) return undefined;

  return alarm.subject;
}

export function isAboutNode(path: string, node: string): boolean {
  const alarm = systemAlarmOf(path);
  if (alarm?.subjectType === 'NODE.PUBLISHER') return `${alarm.subject}.`.startsWith(`${node}.`);

  return alarm?.subjectType === 'NODE' && alarm.subject === node;
}
