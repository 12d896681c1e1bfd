// Assigns traces to lanes and axes, and tracks which traces are isolated. This module does no I/O.

import type { TraceSettings } from './settings';

/** More traces would be unreadable. */
export const TRACES_MAX = 10;
/** Up to this many traces get a lane each. More lanes would not fit on a screen. */
export const SEPARATE_TRACES_MAX = 4;

export interface Placeable {
  settings: TraceSettings;
  /** Traces of the same kind, such as those with the same unit, can share an axis. */
  kind: string;
}

/**
 * Returns the lanes from top to bottom. A trace without a lane gets its own if `isSeparate`, and
 * otherwise joins traces of its kind.
 */
export function lanesOf<T extends Placeable>(traces: readonly T[], isSeparate: boolean): T[][] {
  const numbers = [...new Set(traces.flatMap(({ settings }) => settings.lane ?? []))].sort(
    (a, b) => a - b,
  );
  const lanes = numbers.map((number) => traces.filter(({ settings }) => settings.lane === number));
  for (const trace of traces.filter(({ settings }) => settings.lane === undefined)) {
    const { kind, settings } = trace;
    const fits = (lane: readonly T[]) => {
      const onSameSide = lane.filter((other) => !other.settings.isRight === !settings.isRight);
      // A trace that asks for the right axis is meant to share a lane.
      return onSameSide.length > 0
        ? onSameSide.every((other) => other.kind === kind)
        : settings.isRight;
    };
    const lane = isSeparate && !settings.isRight ? undefined : lanes.find(fits);
    if (lane) lane.push(trace);
    else lanes.push([trace]);
  }
  return lanes;
}

/**
 * Returns the settings of all traces after one has changed. Every trace gets its lane, so that no
 * other trace moves. The changed trace's scale and range apply to its whole axis.
 */
export function withChange(
  lanes: readonly (readonly Placeable[])[],
  changed: TraceSettings,
): TraceSettings[] {
  const placed = lanes.flatMap((lane, i) =>
    lane.map(({ settings }) =>
      settings.tag === changed.tag ? changed : { ...settings, lane: i + 1 },
    ),
  );
  const sharesAxis = ({ lane, isRight }: TraceSettings) =>
    lane === changed.lane && !isRight === !changed.isRight;
  return placed.map((trace) =>
    sharesAxis(trace) ? { ...trace, isLog: changed.isLog, range: changed.range } : trace,
  );
}

/**
 * Returns the isolated tags after a click, which isolates the trace or shows all again. With
 * `isAdditive`, it toggles the trace. An empty list shows all.
 */
export function isolate(
  isolated: readonly string[],
  tag: string,
  isAdditive: boolean,
): readonly string[] {
  const others = isolated.filter((each) => each !== tag);
  const wasIsolated = others.length < isolated.length;
  if (isAdditive) return wasIsolated ? others : [...isolated, tag];
  return wasIsolated && others.length === 0 ? [] : [tag];
}

/** Returns the settings of all traces after a click on the name of one. */
export function withIsolated(
  traces: readonly TraceSettings[],
  tag: string,
  isAdditive: boolean,
): TraceSettings[] {
  const shown = traces.filter(({ isHidden }) => !isHidden).map((trace) => trace.tag);
  const isolated = isolate(shown.length < traces.length ? shown : [], tag, isAdditive);
  return traces.map((trace) => ({
    ...trace,
    isHidden: isolated.length > 0 && !isolated.includes(trace.tag),
  }));
}

/** Returns the last words that several names share, such as " temperature". No name becomes empty. */
export function sharedEnding([first = '', ...others]: readonly string[]): string {
  const endings = [...first.matchAll(/ /g)].map(({ index }) => first.slice(index));
  const isShared = (ending: string) =>
    others.every((name) => name.endsWith(ending) && name !== first);
  return (others.length > 0 && endings.find(isShared)) || '';
}
