// Maps a value's quality and age to a trust level, with a label and a glyph. Colour is never the
// only signal.

import { Quality } from '../gen/labkeeper/v1/value_pb.js';

export type Trust = 'good' | 'uncertain' | 'stale' | 'bad';

/** The label and trust level of each quality. */
const QUALITIES: Record<Quality, { text: string; trust: Trust }> = {
  [Quality.UNSPECIFIED]: { text: 'No reading', trust: 'bad' },
  [Quality.GOOD]: { text: 'Good', trust: 'good' },
  [Quality.UNCERTAIN_STALE]: { text: 'Stale', trust: 'stale' },
  [Quality.UNCERTAIN_OUT_OF_RANGE]: { text: 'Out of range', trust: 'uncertain' },
  [Quality.UNCERTAIN_SOURCE]: { text: 'Uncertain', trust: 'uncertain' },
  [Quality.BAD_NOT_YET_READ]: { text: 'Not read yet', trust: 'bad' },
  [Quality.BAD_COMM_FAILURE]: { text: 'No connection', trust: 'bad' },
  [Quality.BAD_TIMEOUT]: { text: 'No answer', trust: 'bad' },
  [Quality.BAD_PROTOCOL]: { text: 'Invalid answer', trust: 'bad' },
  [Quality.BAD_DEVICE_ERROR]: { text: 'Device error', trust: 'bad' },
  [Quality.BAD_CONFIGURATION]: { text: 'Misconfigured', trust: 'bad' },
  [Quality.BAD_NOT_OWNED]: { text: 'No owner', trust: 'bad' },
  [Quality.BAD_OWNER_UNREACHABLE]: { text: 'Owner silent', trust: 'bad' },
  [Quality.BAD_QUARANTINED]: { text: 'Quarantined', trust: 'bad' },
  [Quality.BAD_NO_VALUE]: { text: 'No value', trust: 'bad' },
  [Quality.BAD_OVER_RANGE]: { text: 'Over range', trust: 'bad' },
  [Quality.BAD_UNDER_RANGE]: { text: 'Under range', trust: 'bad' },
};

/** A good value has no glyph, so that normal operation looks calm. */
export const GLYPHS: Record<Trust, string> = { good: '', uncertain: '~', stale: '◷', bad: '?' };

/**
 * Minimum age at which a value is stale, in ms: twice the longest interval between updates of an
 * unchanged value.
 */
const STALE_MS_MIN = 2_000;
/** A reading that is this many polls late counts as missed. */
const STALE_POLLS = 3;

/** Returns a quality's label. */
export function qualityLabel(quality: number): string {
  return qualityInfo(quality).text;
}

/** Returns the age, in ms, at which a value with this poll interval is stale. */
export function staleMsOf(pollMs: number): number {
  return Math.max(STALE_POLLS * pollMs, STALE_MS_MIN);
}

/** Combines a sample's quality and age into a trust level and a label. */
export function trustOf(
  quality: number,
  ageMs: number,
  pollMs: number,
): { trust: Trust; text: string } {
  const info = qualityInfo(quality);
  const late = ageMs > staleMsOf(pollMs);
  return info.trust !== 'bad' && late ? { trust: 'stale', text: 'Stale' } : info;
}

/** `quality` may be a number that this version does not know. */
function qualityInfo(quality: number): { text: string; trust: Trust } {
  return QUALITIES[quality as Quality] ?? { text: 'Not known', trust: 'bad' };
}
