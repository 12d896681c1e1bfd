// The mock's history. It is synthesized for the time before the mock's start, recorded afterwards,
// and served as a node serves it.

import { create } from '@bufbuild/protobuf';
import {
  HistoryGapReason,
  QueryHistoryResponseSchema,
} from '../src/gen/labkeeper/v1/history_pb.js';
import { Access } from '../src/gen/labkeeper/v1/site_pb.js';
import { Quality } from '../src/gen/labkeeper/v1/value_pb.js';
import { selected } from './wire.mjs';

/** The sampling interval, in ms. */
const EVERY_MS = 1_000;
/** Retention before the mock's start, in ms. It must be between ten minutes and an hour. */
const RETENTION_MS = 40 * 60_000;
/** How long before its alarm a fault began, and its time constant, in ms. */
const BEFORE_ALARM_MS = 20_000;
const LAG_MS = 25_000;
/** Aggregation intervals, in ms. */
// prettier-ignore
const INTERVALS_MS = [1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 10_800, 14_400, 21_600, 43_200, 86_400].map((s) => s * 1000);

export class History {
  constructor(lab, cluster) {
    Object.assign(this, { lab, cluster, began: Date.now(), series: new Map(), ownerGaps: [] });
    this.from = this.began - RETENTION_MS;
    const [handedOver] = cluster.takeovers;
    if (handedOver)
      this.addGap(
        handedOver.segment,
        Number(handedOver.beganUnixMs),
        Number(handedOver.beganUnixMs + handedOver.enabledMs),
      );
    // Thousands of bulk tags would fill the memory, so their history is synthesized on request.
    for (const tag of lab.tags)
      if (!tag.device.startsWith('bulk/'))
        this.series.set(tag.tag, this.synthesize(tag, this.began));
  }

  /** Records the current values. `now` is UTC in ms. */
  poll(now) {
    if (now - (this.polled ?? 0) < EVERY_MS) return;
    for (const { name } of this.cluster.segments) {
      if (this.cluster.isControlled(name)) continue;
      const last = this.ownerGaps.find((gap) => gap.segment === name && gap.to === this.polled);
      if (last) last.to = now;
      else this.addGap(name, this.polled, now);
    }
    this.polled = now;
    for (const [name, samples] of this.series) {
      const { device, value, quality } = this.lab.byName.get(name);
      if (this.cluster.isControlled(device.split('/')[0]))
        samples.push({ at: now, value, quality });
    }
  }

  addGap(segment, from, to) {
    const why = 'no node controlled the segment: the owner stopped responding';
    this.ownerGaps.push({ segment, from, to, reason: HistoryGapReason.NO_OWNER, why });
  }

  /**
   * Synthesizes a tag's history: its normal movement, and its fault from shortly before its alarm.
   */
  synthesize(tag, until) {
    const raisedAlarms = (tag.alarms ?? []).filter(({ since }) => since > 0);
    const abnormalFrom =
      until - Math.max(0, ...raisedAlarms.map((alarm) => alarm.since + BEFORE_ALARM_MS));
    const endedAlarm = raisedAlarms.find(({ ended }) => ended);
    const samples = [];
    let value = tag.first;
    for (let at = this.from; at < until; at += EVERY_MS) {
      const context = (isNormal) => ({
        value: (name) => this.lab.byName.get(`${tag.device}/${name}`).value,
        isNormal,
      });
      const [normal, abnormal] = [true, false].map((isNormal) =>
        tag.step(value, at, tag.phase, context(isNormal)),
      );
      if (tag.lastRamp) value = rampValueAt(tag, until - at);
      else if (raisedAlarms.length === 0) value = abnormal;
      else if (at < abnormalFrom || (endedAlarm && until - at < endedAlarm.ended)) value = normal;
      else {
        const target = endedAlarm ? endedAlarm.limit * 0.98 : abnormal;
        value =
          tag.type === 'f32'
            ? target + (normal - target) * Math.exp((abnormalFrom - at) / LAG_MS)
            : target;
      }
      const isSilent = tag.lost && until - at <= tag.lost.since && until - at > tag.lost.ended;
      samples.push({ at, value, quality: isSilent ? Quality.BAD_TIMEOUT : Quality.GOOD });
    }
    return samples;
  }

  /** Handles `GET /api/v1/history`. Returns messages, CSV or an error. */
  respond(params) {
    const series = params
      .getAll('selector')
      .map((selector) => ({ selector, names: this.selectSeries(selector) }));
    const missingSeries = series.find(
      ({ selector, names }) => names.length === 0 && !/[*?]/.test(selector),
    );
    if (missingSeries)
      return {
        error: {
          code: 'LAB3001',
          message: `${missingSeries.selector}: nothing was recorded`,
          remedy: 'Look at the names.',
        },
      };
    const now = Date.now();
    const time = (name, missing) => {
      const given = Number(params.get(name) ?? missing);
      return given > 0 ? given : now + given;
    };
    const span = {
      from: time('from', -3_600_000),
      to: Math.min(now, time('to', 0)),
      points: Number(params.get('points') ?? 0),
    };
    const names = [...new Set(series.flatMap(({ names }) => names))].sort();
    const tags = names.map((name) => this.query(name, span));
    if (params.get('format') === 'summary')
      return { response: create(QueryHistoryResponseSchema, { tags: tags.map(summaryOf) }) };
    // prettier-ignore
    return params.get('format') === 'csv' ? { csv: toCsv(tags) } : { response: create(QueryHistoryResponseSchema, { tags: tags.map(messageOf) }) };
  }

  /**
   * Returns the names of the series that a glob selects: tags, or their setpoints if it ends in
   * "@setpoint".
   */
  selectSeries(selector) {
    const [glob, setpointSuffix] = selector.split('@');
    const tags = selected(this.lab, [glob]);
    const takesSetpoint = ({ access, action }) => access !== Access.READ && !action;
    return setpointSuffix
      ? tags.filter(takesSetpoint).map(({ tag }) => `${tag}@setpoint`)
      : tags.map(({ tag }) => tag);
  }

  query(series, { from, to, points }) {
    const [name, setpointSuffix] = series.split('@');
    const tag = this.lab.byName.get(name);
    const all = setpointSuffix
      ? this.setpointHistory(tag)
      : (this.series.get(name) ?? this.synthesize(tag, to));
    const first = Math.max(0, all.findLastIndex(({ at }) => at <= from)); // prettier-ignore
    const samples = all.slice(first).filter(({ at }) => at < to);
    // prettier-ignore
    const expired = from < this.from ? [{ from, to: Math.min(to, this.from), reason: HistoryGapReason.EXPIRED, why: 'nothing is kept of that time' }] : [];
    const ownerGaps = this.ownerGaps.filter(
      (gap) => tag.device.startsWith(`${gap.segment}/`) && gap.to > from && gap.from < to,
    );
    const gaps = setpointSuffix ? [] : [...expired, ...ownerGaps];
    const isLong = points > 0 && samples.length > points && typeof tag.value === 'number';
    const intervalMs = isLong
      ? (INTERVALS_MS.find((length) => length > (to - from) / (points - 1)) ?? 86_400_000)
      : 0;
    return {
      tag: series,
      unit: tag.unit,
      type: tag.type,
      gaps,
      intervalMs,
      samples: isLong ? aggregate(samples, intervalMs) : samples,
    };
  }

  /** Returns a tag's setpoints from before and after the mock's start. */
  setpointHistory({ tag, lastRamp }) {
    const accepted = [...this.cluster.commands.values()].filter(
      (command) => command.tag === tag && command.revision > 0n,
    );
    const sinceStart = accepted.map(({ value, steps }) => ({
      at: Number(steps[0].timeUnixNs / 1_000_000n),
      value: Number(value.kind.value),
    }));
    const first = this.cluster.setpoints.get(tag);
    // prettier-ignore
    const before = lastRamp ? [{ at: this.from, value: lastRamp.value }] : first && sinceStart.length === 0 ? [{ at: this.from, value: Number(first.value.kind.value) }] : [];
    return [...before, ...sinceStart].map((sample) => ({ ...sample, quality: Quality.GOOD }));
  }
}

/** Returns the value of a ramp `ago` ms before the mock's start. */
function rampValueAt({ lastRamp, first }, ago) {
  const distance = Math.max(0, lastRamp.since - ago) * (lastRamp.perS / 1000);
  return first < lastRamp.value
    ? Math.max(first, lastRamp.value - distance)
    : Math.min(first, lastRamp.value + distance);
}

function aggregate(samples, intervalMs) {
  const intervals = new Map();
  for (const { at, value, quality } of samples) {
    const begins = Math.floor(at / intervalMs) * intervalMs;
    const bucket = intervals.get(begins) ?? {
      at: begins,
      min: NaN,
      max: NaN,
      sum: 0,
      count: 0,
      quality,
    };
    intervals.set(begins, bucket);
    bucket.quality = Math.max(bucket.quality, quality);
    if (quality >= Quality.BAD_NOT_YET_READ) continue;
    Object.assign(bucket, {
      min: bucket.count ? Math.min(bucket.min, value) : value,
      max: bucket.count ? Math.max(bucket.max, value) : value,
    });
    bucket.sum += value;
    bucket.count += 1;
  }
  return [...intervals.values()].map((bucket) => ({
    ...bucket,
    value: bucket.count ? bucket.sum / bucket.count : NaN,
  }));
}

/** The mock samples at a fixed rate, so all samples have the same weight. */
function summaryOf({ tag, unit, samples }) {
  const values = samples
    .filter(({ value, quality }) => typeof value === 'number' && quality < Quality.BAD_NOT_YET_READ)
    .map(({ value }) => value);
  if (values.length === 0) return { tag };
  const meanOf = (numbers) => numbers.reduce((sum, number) => sum + number, 0) / numbers.length;
  const mean = meanOf(values);
  const standardDeviation = Math.sqrt(meanOf(values.map((value) => (value - mean) ** 2)));
  return { tag, unit, summary: { mean, standardDeviation, heldMs: values.length * EVERY_MS } };
}

function messageOf({ tag, unit, type, gaps, intervalMs, samples }) {
  const reals = (of) => new Uint8Array(new Float64Array(samples.map(of)).buffer);
  return {
    ...{ tag, unit, type, intervalMs: BigInt(intervalMs) },
    timeMs: new Uint8Array(
      new BigInt64Array(samples.map(({ at }) => BigInt(Math.round(at)))).buffer,
    ),
    value: reals(({ value }) => (typeof value === 'number' ? value : NaN)),
    ...(intervalMs && { min: reals(({ min }) => min), max: reals(({ max }) => max) }),
    quality: new Uint8Array(samples.map(({ quality }) => quality)),
    gaps: gaps.map(({ from, to, reason, why }) => ({
      fromUnixMs: BigInt(Math.round(from)),
      toUnixMs: BigInt(Math.round(to)),
      reason,
      why,
    })),
  };
}

function toCsv(tags) {
  const line =
    (tag, unit) =>
    ({ at, value, min = '', max = '', quality }) =>
      // prettier-ignore
      `${tag},${new Date(at).toISOString()},${value},${unit},${min},${max},${quality < Quality.BAD_NOT_YET_READ ? 'good' : 'bad:timeout'}\n`;
  return `tag,time,value,unit,min,max,quality\n${tags.map(({ tag, unit, samples }) => samples.map(line(tag, unit)).join('')).join('')}`;
}
