// Reads the steps that a finished run has stored, and pages them like a program's journal. This
// module does no I/O.

import { create, fromJson, type JsonValue } from '@bufbuild/protobuf';
import {
  type GetRunResponse,
  GetRunResponseSchema,
  type ProgramRun,
  ProgramRunSchema,
  type RunStep,
} from '../../gen/labkeeper/v1/run_pb.js';

/** Parses the document "steps". Returns null if the run has none. */
export function parseSteps(json: string, id: string): ProgramRun | null {
  if (json === '') return null;
  const {
    steps = [],
    full = false,
    traceback = '',
  } = JSON.parse(json) as Record<string, JsonValue>;
  return fromJson(
    ProgramRunSchema,
    { id, steps, full, end: { traceback } },
    { ignoreUnknownFields: true },
  );
}

/** Returns `limit` steps from number `from`. Without `from`, these are the last steps. */
export function pageOfSteps(
  run: ProgramRun | null | undefined,
  limit: number,
  from?: number,
): GetRunResponse {
  if (!run) return create(GetRunResponseSchema);
  const first = from ?? Math.max(0, run.steps.length - limit);
  return create(GetRunResponseSchema, {
    run: { ...run, steps: run.steps.slice(first, first + limit) },
    stepCount: run.steps.length,
  });
}

/**
 * Describes the start of a new process in a run. A program of an earlier version does not name its
 * node.
 */
export function describeResume({ name, replay }: Pick<RunStep, 'name' | 'replay'>): string {
  const node = /"node":"([^"]+)"/.exec(replay)?.[1];
  return `Continued ${node ? `on ${node}` : 'after a restart or a takeover'}${name === 'resumed' ? '' : ', to clean up'}`;
}
