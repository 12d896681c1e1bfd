// The data of the plotted tags, shared by the trends page and the trend cards of screens.

import type { Scale } from '../../data/bands';
import type { Row, Series, Span } from '../../data/series';
import { describeTag } from '../../format/alarm';
import type { TagFormat } from '../../format/number';
import type { TagDisplay } from '../../gen/labkeeper/v1/site_pb.js';
import type { AppState } from '../../state/page.svelte';
import type { TrendFeed } from '../../state/trends.svelte';
import type { Placeable } from './lanes';
import type { TraceSettings } from './settings';

export interface PlottedTrace extends Placeable, TagFormat {
  tag: string;
  unit: string;
  /** Its configured type. */
  type: string;
  labels: Readonly<Record<string, string>>;
  display: Pick<TagDisplay, 'digits' | 'decimals' | 'min' | 'max' | 'log'> | undefined;
  /** Its normal range and alarm limits. */
  scale: Scale | undefined;
  /** "Cold head" at "cryostat-1". */
  displayName: string;
  source: string;
  series: Series;
  commanded: readonly Row[];
  /** Why its history was refused, or an empty string. */
  error: string;
}

/**
 * Returns a tag's configuration, or the metadata of its reading until the configuration is loaded.
 */
export function tagInfo(page: AppState, tag: string) {
  return page.config.tagOf(tag) ?? (page.tags.snapshots > 0 ? page.tags.readingOf(tag) : undefined);
}

/** Returns a trace with its data in a span. */
export function traceOf(
  page: AppState,
  feed: TrendFeed,
  settings: TraceSettings,
  span: Span,
): PlottedTrace {
  const { tag } = settings;
  const history = feed.history.get(tag);
  const { type = '', labels = {}, display, unit = history?.unit ?? '' } = tagInfo(page, tag) ?? {};
  return {
    ...{ tag, settings, unit, type, labels, display, ...describeTag(tag, page.config.site) },
    kind: JSON.stringify([unit, type === 'bool', labels, settings.isLog ?? display?.log ?? false]),
    scale: page.config.scaleOf(tag),
    series: feed.seriesOf(tag, span),
    commanded: (history?.commanded ?? []).filter(
      ({ from, to }) => to > span.from && from < span.to,
    ),
    error: history?.error ?? '',
  };
}
