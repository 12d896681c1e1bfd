// Describes the condition of a configured alarm.

import { formatBound, formatUnit } from '../../format/number';
import { describeLimit } from '../../format/limit';
import type { Alarm } from '../../gen/labkeeper/v1/site_pb.js';

/** Returns a text such as "above 5 K". It has every limit of an alarm with levels. */
export function describeCondition(alarm: Alarm, unit = ''): string {
  if (alarm.type !== 'levels') return describeLimit(alarm, NaN, unit) || alarm.type;
  const side = (word: string, levels: (number | undefined)[]) => {
    const limits = levels.flatMap((limit) => (limit === undefined ? [] : [formatBound(limit)]));
    return limits.length > 0 ? [`${word} ${limits.join(' and ')} ${formatUnit(unit)}`.trim()] : [];
  };
  return [...side('below', [alarm.lo, alarm.lolo]), ...side('above', [alarm.hi, alarm.hihi])].join(
    ', or ',
  );
}
