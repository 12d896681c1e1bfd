import { create } from '@bufbuild/protobuf';
import { expect, it } from 'vitest';
import { soundingPriority, SILENCE_MS, TONE_PATTERNS } from '../data/sound';
import { PRIORITIES } from '../format/alarm';
import { AlarmStatusSchema } from '../gen/labkeeper/v1/alarm_pb.js';
import { Sound } from './sound.svelte';

const alarm = (priority: string, state = 'unacknowledged') =>
  create(AlarmStatusSchema, { priority, state, acknowledged: state === 'acknowledged' });

/** Sets up a fake speaker that records the tones and their times. Each tick takes half a second. */
function setup() {
  const lab = { alarms: [alarm('medium')], isAllowed: true, isEnabled: true };
  const played: [ms: number, tones: readonly number[]][] = [];
  let ms = 0;
  const play = (tones: readonly number[]) => lab.isAllowed && played.push([ms, tones]) > 0;
  const sound = new Sound({ play }, { siteMs: () => ms }, () => (lab.isEnabled ? lab.alarms : []));
  const advance = (span: number) => {
    played.length = 0;
    for (const end = ms + span; ms < end; ms += 500) sound.tick();
    return played.map(([at, tones]) => [
      at,
      PRIORITIES.find((priority) => TONE_PATTERNS[priority].tones === tones),
    ]);
  };
  return { lab, sound, advance };
}

it('the most urgent unacknowledged alarm sounds, and shelved ones do not', () => {
  expect(
    soundingPriority([
      alarm('critical', 'acknowledged'),
      alarm('low'),
      alarm('high', 'returned'),
      alarm('critical', 'shelved'),
    ]),
  ).toBe(2);
  expect(soundingPriority([alarm('high', 'acknowledged'), alarm('diagnostic')])).toBeUndefined();
});

it('an alarm repeats until it is acknowledged, and a more urgent one sounds at once', () => {
  const { lab, advance } = setup();
  expect(advance(16_000)).toEqual([[0, 3], [15_000, 3]]); // prettier-ignore
  lab.alarms = [alarm('critical'), alarm('medium')];
  expect(advance(3_000)).toEqual([[16_000, 1], [18_000, 1]]); // prettier-ignore
  lab.alarms = [alarm('critical', 'acknowledged')];
  expect(advance(60_000)).toEqual([]);
});

it('silencing lasts a minute, unless a more urgent alarm is raised', () => {
  const { lab, sound, advance } = setup();
  advance(500);
  sound.silence();
  expect(advance(SILENCE_MS - 500)).toEqual([]);
  expect(advance(1_000)).toEqual([[SILENCE_MS + 500, 3]]);
  sound.silence();
  lab.alarms = [alarm('high')];
  expect(advance(500)).toEqual([[SILENCE_MS + 1_000, 2]]);
});

it('reports that the browser blocks audio, and plays as soon as it is allowed', () => {
  const { lab, sound, advance } = setup();
  lab.isAllowed = false;
  expect([advance(2_000), sound.isBlocked]).toEqual([[], true]);
  lab.isAllowed = true;
  expect([advance(500), sound.isBlocked]).toEqual([[[2_000, 3]], false]);
});
