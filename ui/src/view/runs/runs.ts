// Describes runs, checks the form of a program, and turns a search into a request. This module
// does no I/O.

import { formatSetpoint, type Labels, parseEntry } from '../../command/entry';
import { editable } from '../../command/flow';
import { numberOf } from '../../data/store';
import { nameOfTag } from '../../format/alarm';
import { formatBound, formatUnit } from '../../format/number';
import { durationProblem } from '../../format/parse-duration';
import type {
  ProgramInfo,
  ProgramParameter,
  RunRecord,
} from '../../gen/labkeeper/v1/run_record_pb.js';
import type { Site } from '../../gen/labkeeper/v1/site_pb.js';
import type { Value } from '../../gen/labkeeper/v1/value_pb.js';

/** The feature level from which the site keeps records of runs. */
export const RUNS_LEVEL = 4;
/**
 * How often the state and the rows of runs are polled, in ms. A program stores its rows about as
 * often.
 */
export const REFRESH_MS = 1_000;
/** The number of runs in one plot. Each has its own colour. */
export const OVERLAID_MAX = 5;
export const RUN_STATES = ['running', 'queued', 'done', 'failed', 'stopped', 'cancelled'] as const;

/** The tags that every program has. The Runs page shows their meaning. */
const BUILT_IN_TAGS = new Set([
  'running',
  'progress',
  'state',
  'step',
  'failed',
  'journal_full',
  'run_record',
  'run_progress',
]);

export const isBuiltInTag = (path: string) => BUILT_IN_TAGS.has(path.split('/')[2] ?? '');
export const isActive = ({ state }: RunRecord) => state === 'starting' || state === 'running';
export const hasEnded = (run: RunRecord) => !isActive(run) && run.state !== 'queued';
export const toMs = (ns: bigint) => Number(ns / 1_000_000n);

/**
 * Returns the path on which permissions are checked: "segment/device", or only the segment for a
 * client's run.
 */
export function pathOf({ segment, program }: Pick<ProgramInfo, 'segment' | 'program'>): string {
  return program ? `${segment}/${program}` : segment;
}

export function titleOfRun({ id, label }: RunRecord): string {
  return label ? `Run ${id}: ${label}` : `Run ${id}`;
}

/** Returns a name such as "run-12-wafer-A7.csv". */
export function fileNameOf({ id, label }: RunRecord, extension: string): string {
  // At four bytes each, 50 characters stay within the 255 bytes of a file's name.
  const start = [...label].slice(0, 50).join('');
  const words = start.match(/[\p{L}\p{M}\p{N}]+/gu) ?? [];
  return `${['run', id, ...words].join('-')}.${extension}`;
}

const labelsOf = (site: Site | undefined, program: string, name: string): Labels =>
  site?.devices[program]?.tags[name]?.labels ?? {};

/** Returns the title and the formatted value of each parameter. */
export function describeParameters(
  {
    program,
    parameters,
  }: {
    program: string;
    parameters: readonly { name: string; value?: Value | undefined; unit: string }[];
  },
  site: Site | undefined,
): [title: string, text: string][] {
  return parameters.map(({ name, value, unit }) => [
    program ? nameOfTag(program, name, site) : name,
    `${formatSetpoint(value, labelsOf(site, program, name))} ${formatUnit(unit)}`.trim(),
  ]);
}

/** Returns the parameters in one line. */
export function summarizeParameters(run: RunRecord, site: Site | undefined): string {
  return describeParameters(run, site)
    .map((row) => row.join(' '))
    .join(' · ');
}

/** One field of a program's form. */
export interface Field {
  parameter: ProgramParameter;
  title: string;
  labels: Labels;
  /** The texts to choose from. Empty if the value is typed. */
  choices: readonly string[];
  /**
   * Whether the tag needs a selection. A start cannot give it a value, so the run uses the tag's
   * own.
   */
  isFixed: boolean;
  /** Whether it had a value to start with. A program's defaults are not known during a takeover. */
  isFilled: boolean;
  text: string;
}

/** Returns the fields of a program, filled with the values of `run` or else with the defaults. */
export function fieldsOf(
  { program, parameters }: ProgramInfo,
  run: RunRecord | undefined,
  site: Site | undefined,
): Field[] {
  return parameters.map((parameter) => {
    const labels = labelsOf(site, program, parameter.name);
    const isFixed = site?.devices[program]?.tags[parameter.name]?.selectMs !== undefined;
    const given = isFixed
      ? undefined
      : run?.parameters.find(({ name }) => name === parameter.name)?.value;
    const value = given ?? parameter.defaultValue;
    const choices =
      parameter.type === 'bool' ? [labels[0] ?? 'off', labels[1] ?? 'on'] : parameter.choices;
    return {
      parameter,
      title: nameOfTag(program, parameter.name, site),
      labels,
      choices,
      isFixed,
      isFilled: value !== undefined,
      text: value ? editable(value, labels) : '',
    };
  });
}

/** Describes the limits of a parameter, such as "20 to 400". Empty if it has none. */
export function describeLimits({ min, max }: ProgramParameter): string {
  return min === undefined || max === undefined ? '' : `${formatBound(min)} to ${formatBound(max)}`;
}

/** Returns the value of a field, or why it has none. */
export function parseField({ parameter, labels, text }: Field): {
  value: Value | undefined;
  problem: string;
} {
  const problem = parameter.isDuration ? durationProblem(text) : '';
  if (problem) return { value: undefined, problem };

  const entry = parseEntry(text, parameter.type, labels);
  const number = numberOf(entry.value);
  if (/^[iu]\d/.test(parameter.type) && entry.value && !Number.isInteger(number))
    return { value: undefined, problem: 'Type a whole number.' };
  const isOutside = number < (parameter.min ?? -Infinity) || number > (parameter.max ?? Infinity);
  return isOutside ? { value: undefined, problem: `Type ${describeLimits(parameter)}.` } : entry;
}

/**
 * Returns the query for a search. A word such as `top>=300` is a condition on a parameter, and may
 * have spaces around its operator.
 */
export function searchParams(search: string): string[][] {
  const condition = /(?<=^|\s)(\w+)\s*(!=|<=|>=|[=<>])\s*([^\s=]\S*)/g;
  const conditions = [...search.matchAll(condition)].map((match) => [
    'conditions',
    match.slice(1).join(''),
  ]);
  return [['text', search.replace(condition, '').replace(/\s+/g, ' ').trim()], ...conditions];
}
