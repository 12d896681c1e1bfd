// Counts alarms by area and priority, and filters them by the selected cell. This module does no
// I/O.
//
// An area is a segment. An alarm without one is in the area "system" or "interlock". The selection
// is stored in the URL as words: "cryo high".

import { PRIORITIES, type Priority, priorityOf, priorityName } from '../../format/alarm';
import type { AlarmStatus } from '../../gen/labkeeper/v1/alarm_pb.js';

export interface Cell {
  priority: Priority;
  count: number;
  unacknowledged: number;
}

export interface MatrixRow {
  area: string;
  cells: readonly Cell[];
}

/** Filters alarms by area, by priority, by both or by neither. */
export interface MatrixFilter {
  area: string;
  priority: Priority | undefined;
}

export function areaOf({ alarm }: Pick<AlarmStatus, 'alarm'>): string {
  return alarm.slice(0, alarm.indexOf('/'));
}

export function areasOf(alarm: AlarmStatus): string[] {
  return alarm.segments.length > 0 ? alarm.segments : [areaOf(alarm)];
}

/**
 * Returns the matrix rows. Every segment has one, so that the layout is stable. Other areas have
 * one only while they have alarms.
 */
export function matrixOf(alarms: readonly AlarmStatus[], segments: readonly string[]): MatrixRow[] {
  const areas = new Set([...segments, ...alarms.flatMap(areasOf).sort()]);
  return [...areas].map((area) => ({
    area,
    cells: cellsOf(alarms.filter((alarm) => areasOf(alarm).includes(area))),
  }));
}

export function cellsOf(alarms: readonly AlarmStatus[]): Cell[] {
  return PRIORITIES.map((priority) => {
    const matching = alarms.filter((alarm) => priorityOf(alarm.priority) === priority);
    return {
      priority,
      count: matching.length,
      unacknowledged: matching.filter(({ acknowledged }) => !acknowledged).length,
    };
  });
}

export function parseMatrixFilter(filter: string): MatrixFilter {
  const words = filter.split(' ').filter((word) => word !== '');
  return {
    area: words.find((word) => !priorityOf(word)) ?? '',
    priority: words.flatMap((word) => priorityOf(word) ?? [])[0],
  };
}

export function formatMatrixFilter({ area, priority }: MatrixFilter): string {
  return [area, priority ? priorityName(priority) : ''].filter((word) => word !== '').join(' ');
}

export function isWithin(alarm: AlarmStatus, { area, priority }: MatrixFilter): boolean {
  return (
    (area === '' || areasOf(alarm).includes(area)) &&
    (priority === undefined || priorityOf(alarm.priority) === priority)
  );
}
