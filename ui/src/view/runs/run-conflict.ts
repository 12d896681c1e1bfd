// Compares a queued run with the state from which its form was filled. This module does no I/O.

import type { RunRecord } from '../../gen/labkeeper/v1/run_record_pb.js';
import type { Site } from '../../gen/labkeeper/v1/site_pb.js';
import { describeParameters } from './runs';

export interface RunDifference {
  /** The parameter's name; empty for the label. */
  name: string;
  /** Such as "Top: 50 V → 30 V". */
  text: string;
}

/** Returns the edits of the label and of the parameters. A new place in the queue is not one. */
export function runDifferences(
  seen: RunRecord,
  latest: RunRecord,
  site: Site | undefined,
): RunDifference[] {
  const differences: RunDifference[] = [];
  if (seen.label !== latest.label)
    differences.push({
      name: '',
      text: `Label: ${seen.label || 'none'} → ${latest.label || 'none'}`,
    });

  const [before, after] = [describeParameters(seen, site), describeParameters(latest, site)];
  for (const [index, { name, value }] of latest.parameters.entries()) {
    const seenIndex = seen.parameters.findIndex((parameter) => parameter.name === name);
    if (seen.parameters[seenIndex]?.value?.kind.value === value?.kind.value) continue;

    const [title, text] = after[index] ?? [];
    differences.push({ name, text: `${title}: ${before[seenIndex]?.[1] ?? 'default'} → ${text}` });
  }
  return differences;
}
