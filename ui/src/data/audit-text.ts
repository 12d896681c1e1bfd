// Words audit entries and commands for people in the lab: no ids, no bookkeeping of programs, and
// the symbols of the pages. The stored texts stay in the details. This module does no I/O.

import { formatExact, formatUnit } from '../format/number';
import type { AuditEntry } from '../gen/labkeeper/v1/audit_pb.js';
import type { Site } from '../gen/labkeeper/v1/site_pb.js';
import { isBookkeeping, isProgram } from './bookkeeping';
import { isBareChange, splitRunReason } from './legacy-text';

type Devices = Pick<Site, 'devices'> | undefined;

/** The fields that audit entries and logbook entries share. */
export type Operation = Pick<
  AuditEntry,
  'actor' | 'action' | 'target' | 'detail' | 'after' | 'reason'
>;

/** A text in quotation marks, which a user has written, or a piece of the node's own text. */
const PIECES = /"(?:[^"\\]|\\.)*"|[^"]+|"/g;
/** A UUID, or a hash or an id of at least 16 hexadecimal digits, with the space before it. */
const ID =
  /\s*(?<![\w./-])(?:[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}|(?:sha256:)?(?=\d*[a-f])[\da-f]{16,})(?![\w/-])/g;
/** A number with more decimals than anybody types, such as the position of a stopped ramp. */
const LONG_NUMBER = /(?<![\w.:/])\d+\.\d{13,}(?![\w.])/g;
/** One level of an alarm, such as `hi 30`. */
const LEVEL = /\b(?:lolo|lo|hihi|hi) -?[\d.]*\d(?:e-?\d+)?/.source;
/** An alarm's levels before and after a change: `hi 30 hihi 35 -> hi 10 hihi 35`. */
const LEVEL_CHANGE = new RegExp(`(${LEVEL}(?: ${LEVEL})*) -> (${LEVEL}(?: ${LEVEL})*)`, 'g');
/** An alarm's state before and after an operation that has not changed it, such as a comment. */
const SAME_STATE = /: ([^:]+) -> \1$/;

/** Returns only the levels that differ, such as "hi 30 → 10". */
function changedLevels(whole: string, beforeText: string, afterText: string): string {
  const levelsOf = (text: string) =>
    new Map([...text.matchAll(/(\w+) (\S+)/g)].map(([, name, limit]) => [name, limit]));
  const before = levelsOf(beforeText);
  const after = levelsOf(afterText);

  const changes = ['lolo', 'lo', 'hi', 'hihi']
    .filter((name) => before.get(name) !== after.get(name))
    .map((name) => `${name} ${before.get(name) ?? 'not set'} → ${after.get(name) ?? 'not set'}`);
  return changes.join(', ') || whole;
}

/** Returns a node's sentence as the pages show it. Texts in quotation marks stay as they are. */
export function readable(text: string): string {
  const convert = (piece: string) =>
    piece
      .replace(ID, '')
      .replace(LONG_NUMBER, (number) => formatExact(Number(number)))
      .replace(LEVEL_CHANGE, changedLevels)
      .replaceAll(' -> ', ' → ')
      .replace(/(?<=\d )(degC|degF|ohm)\b/g, (unit) => formatUnit(unit));

  return text.replace(PIECES, (piece) => (piece.startsWith('"') ? piece : convert(piece))).trim();
}

/** Checks whether a tag starts and stops a program. */
export function isRunSwitch(tag: string, site: Devices): boolean {
  return tag.endsWith('/running') && isBookkeeping(tag, site);
}

/** Returns what a user has changed with an audit entry, if it is a limit or a parameter. */
export function changeOf(
  { action, target, actor, refused }: AuditEntry,
  site: Devices,
): 'limit' | 'parameter' | undefined {
  if (refused) return undefined;
  if (action === 'limit' || action === 'parameter') return action;

  const isOfProgram = action === 'setpoint' && isProgram(target, site);
  if (!isOfProgram || isRunSwitch(target, site)) return undefined;
  return isBookkeepingCommand(target, actor, site) ? undefined : 'parameter';
}

/**
 * Checks whether a command is a program's own bookkeeping. A user's start or stop is not, and
 * neither is what a program does to an instrument.
 */
export function isBookkeepingCommand(tag: string, actor: string, site: Devices): boolean {
  const isOwn = actor === `program ${tag.split('/').slice(0, 2).join('/')}`;
  return isOwn || (isBookkeeping(tag, site) && !isRunSwitch(tag, site));
}

/**
 * A program switches itself off after each run, which is no stop. With authentication, it has the name
 * of its token.
 */
export function mayBeProgram(actor: string): boolean {
  return actor.startsWith('program ') || actor.startsWith('token:');
}

/** Returns "started run 3 of anneal" or "stopped anneal", and the user's own reason. */
export function describeSwitch(
  { target, actor, reason: storedReason }: Pick<Operation, 'target' | 'actor' | 'reason'>,
  isStart: boolean,
): { text: string; reason: string } {
  const program = target.split('/')[1] ?? target;
  if (!isStart) {
    const text = mayBeProgram(actor) ? `set ${program} to idle` : `stopped ${program}`;
    return { text, reason: storedReason };
  }

  const { run, reason } = splitRunReason(storedReason);
  return { text: run ? `started run ${run} of ${program}` : `started ${program}`, reason };
}

/** Returns what an accepted operation did, and the reason that its user gave. */
export function describeOperation(
  { actor, action, target, detail, after, reason }: Operation,
  site: Devices,
): { text: string; reason: string } {
  if (action === 'alarm') return { text: readable(detail.replace(SAME_STATE, '')), reason };
  if (action !== 'setpoint' || after === '' || !isRunSwitch(target, site))
    return { text: readable(detail), reason };

  // From feature level 5 on, the node's own sentence also has the number of a stopped run.
  const described = describeSwitch({ target, actor, reason }, after === 'true');
  return isBareChange(detail) ? described : { ...described, text: readable(detail) };
}

/** Returns the target without the id of a restore or a token, and a program instead of its tag. */
export function readableTarget(target: string, site: Devices): string {
  if (isRunSwitch(target, site)) return target.slice(0, target.lastIndexOf('/'));
  return readable(target.replace(/^restore\/[\da-f-]{36}$/, 'restore'));
}
