// Sorts the tag table. This module does no I/O.

import { numberOf, type TagStore } from '../../data/store';
import type { TagReading } from '../../gen/labkeeper/v1/tag_pb.js';
import type { TagColumn } from './columns';
import { trustNow } from './reading';

const WORST_FIRST = ['bad', 'stale', 'uncertain', 'good'];

/**
 * Returns all tag ids, sorted by a column as of `nowMs`. A minus before the column's name sorts
 * descending. Ties are sorted by name, and missing values are always last.
 */
export function orderOf(store: TagStore, sort: string, nowMs: number): number[] {
  const trustOf = (id: number) => trustNow(store, id, nowMs).trust;
  const keys: Record<TagColumn, (reading: TagReading, id: number) => string | number> = {
    tag: ({ tag }) => tag,
    title: ({ display }) => display?.title.toLowerCase() ?? '',
    // A bad value is not displayed, so it sorts as missing.
    value: (_, id) => (trustOf(id) === 'bad' ? NaN : (store.values[id] ?? NaN)),
    unit: ({ unit }) => unit.toLowerCase(),
    quality: (_, id) => WORST_FIRST.indexOf(trustOf(id)),
    age: (_, id) => nowMs - (store.times[id] || NaN),
    setpoint: ({ setpoint }) => numberOf(setpoint?.value),
    owner: ({ owner }) => owner,
    fence: ({ rung }) => rung,
  };
  const column = sort.replace(/^-/, '');
  const keyOf = keys[Object.hasOwn(keys, column) ? (column as TagColumn) : 'tag'];
  const sign = column === sort ? 1 : -1;
  const rows = store.readings.map((reading, id) => {
    const key = keyOf(reading, id);
    return { id, tag: reading.tag, key, isMissing: key === '' || Number.isNaN(key) };
  });
  return rows
    .sort(
      (a, b) =>
        compare(a.isMissing, b.isMissing) || sign * compare(a.key, b.key) || compare(a.tag, b.tag),
    )
    .map(({ id }) => id);
}

const compare = <T>(a: T, b: T) => (a < b ? -1 : a > b ? 1 : 0);
