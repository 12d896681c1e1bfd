// Describes the fencing levels, which keep a former owner's late writes away from a device. Higher
// levels are safer.

const FENCING_LEVELS: ReadonlyMap<string, string> = new Map([
  ['F0', 'No protection against two writers.'],
  [
    'F1',
    'Lease only: a former owner stops by its own clock, unless its process froze just before sending.',
  ],
  ['F2', 'The network lets only the owner through.'],
  [
    'F3',
    'The device serves one connection at a time, so a new owner’s connection is the only one.',
  ],
  [
    'F4',
    'The owner holds a device lock, which ends with its connection. Some devices let others break it.',
  ],
  [
    'F5',
    'The device, or a gate in front of it, checks the owner’s epoch and refuses writes from earlier owners.',
  ],
]);

/** Describes a fencing level in one sentence. Returns an empty string for none. */
export function describeFencing(level: string): string {
  if (level === '') return '';
  return `${level}: ${FENCING_LEVELS.get(level) ?? 'unknown fencing level.'}`;
}
