// The settings of each trace, and their form in a URL and in a screen's card. This module does no
// I/O.
//
//   of=vacuum/stand-1/gauge:lane1:log:1e-9..1000,cryo/chiller-1/flow:lane1:right

import type { Trace } from '../../gen/labkeeper/v1/screen_pb.js';

/** The ends of an axis. An undefined end follows the data. */
export interface Range {
  min?: number | undefined;
  max?: number | undefined;
}

/** An undefined setting is chosen from the tag's unit and `display`. */
export interface TraceSettings {
  tag: string;
  /** Counted from 1 at the top. */
  lane?: number | undefined;
  isRight?: boolean | undefined;
  isLog?: boolean | undefined;
  range?: Range | undefined;
  isHidden?: boolean | undefined;
}

/** Parses the traces in a URL, without duplicates. Globs and unknown settings are ignored. */
export function parseTraces(subject: string): TraceSettings[] {
  const traces = subject.split(',').map(parseTrace);
  return traces.filter(
    ({ tag }, i) =>
      tag !== '' && !/[*?]/.test(tag) && traces.findIndex((other) => other.tag === tag) === i,
  );
}

function parseTrace(text: string): TraceSettings {
  const [tag = '', ...words] = text.split(':');
  const trace: TraceSettings = { tag };
  for (const word of words) {
    if (/^lane[1-9]\d?$/.test(word)) trace.lane = Number(word.slice('lane'.length));
    else if (word === 'right') trace.isRight = true;
    else if (word === 'hidden') trace.isHidden = true;
    else if (word === 'log' || word === 'linear') trace.isLog = word === 'log';
    else if (word.includes('..')) {
      const [min, max] = word
        .split('..')
        .map((end) => (end !== '' && Number.isFinite(Number(end)) ? Number(end) : undefined));
      trace.range = { min, max };
    }
  }
  return trace;
}

/** Returns traces that give each group of tags a lane. */
export function inLanes(groups: readonly (readonly string[])[]): TraceSettings[] {
  return groups.flatMap((tags, i) => tags.map((tag) => ({ tag, lane: i + 1 })));
}

/** Returns traces whose axes follow the data instead of the tags' `display` range. */
export function fitted(traces: readonly TraceSettings[]): TraceSettings[] {
  return traces.map((trace) => ({ ...trace, range: {} }));
}

/** Formats traces for a URL. */
export function formatTraces(traces: readonly TraceSettings[]): string {
  const formatTrace = ({ tag, lane, isRight, isLog, range, isHidden }: TraceSettings) => [
    tag,
    lane && `lane${lane}`,
    isRight && 'right',
    isLog !== undefined && (isLog ? 'log' : 'linear'),
    range && `${range.min ?? ''}..${range.max ?? ''}`.replaceAll('+', ''),
    isHidden && 'hidden',
  ];
  return traces.map((trace) => formatTrace(trace).filter(Boolean).join(':')).join();
}

/**
 * Returns the settings of a card's trace. A card cannot say "linear" or "automatic", because these
 * are the defaults of its fields. A trace therefore follows its tag's `display` only if it has no
 * lane, scale or range.
 */
export function settingsOfCard({
  tag,
  lane,
  right,
  log,
  min,
  max,
}: Omit<Trace, '$typeName'>): TraceSettings {
  if (lane === 0 && !log && (min ?? max) === undefined) return { tag, isRight: right };
  return { tag, lane: lane || undefined, isRight: right, isLog: log, range: { min, max } };
}

/** Returns why an axis cannot have this range, or an empty string. */
export function rangeError({ min, max }: Range, isLog: boolean): string {
  const ends = [min, max].filter((end) => end !== undefined);
  if (!ends.every(Number.isFinite))
    return 'Enter a number, such as 4.2 or 1e-9, or leave the field empty.';
  if (isLog && ends.some((end) => end <= 0)) return 'A logarithmic axis needs ends above 0.';
  return min !== undefined && max !== undefined && min >= max
    ? 'The minimum must be below the maximum.'
    : '';
}
