// Converts the mock's lab and cluster to the messages of proto/, so that it sends the same bytes as
// a node.

import { create, toBinary } from '@bufbuild/protobuf';
import { AlarmSchema, SiteSchema } from '../src/gen/labkeeper/v1/site_pb.js';
import { LiveFrameSchema, LiveResponseSchema } from '../src/gen/labkeeper/v1/live_pb.js';
import { TagHoldReason, TagReadingSchema } from '../src/gen/labkeeper/v1/tag_pb.js';
import { POLL_MS } from './lab.mjs';
import { CLASSES, INTERLOCKS, SEGMENTS, SITE_NAME } from './site.mjs';

/** Converts a tag's value to its protobuf form. */
export const kindOf = ({ type, value }) => {
  if (typeof value === 'string') return { case: 'text', value };
  if (type === 'bool') return { case: 'boolean', value: value !== 0 };
  return type.startsWith('u')
    ? { case: 'unsigned', value: BigInt(value) }
    : { case: 'number', value };
};

/** Returns the site configuration. */
export function siteConfig(cluster) {
  const alarms = (all = []) =>
    all.map(
      ({
        name,
        type,
        limit,
        lo,
        hi,
        priority,
        guidance,
        consequence,
        responseTimeMs,
        class: className,
      }) =>
        // prettier-ignore
        create(AlarmSchema, { name, type, limit, lo, hi, priority, guidance, consequence, class: className, ...(responseTimeMs && { responseTimeMs: BigInt(responseTimeMs) }) }),
    );
  const tag = ({
    description,
    type,
    access,
    unit,
    limits,
    dangerous,
    alarms: tagAlarms,
    action,
    rampPerS,
    selectMs,
    safe,
  }) => ({
    ...{
      description,
      type,
      access,
      unit,
      limits,
      dangerous,
      alarms: alarms(tagAlarms),
      action,
      rampPerS,
    },
    display: displayOf({ description, action }),
    ...(selectMs && { selectMs: BigInt(selectMs) }),
    ...(safe !== undefined && { safe: { kind: kindOf({ type, value: safe }) } }),
  });
  const mapValues = (all, to) =>
    Object.fromEntries(Object.entries(all).map(([name, item]) => [name, to(item, name)]));
  const device = (segment) => (item) => ({
    segment,
    description: item.description,
    driver: 'modbus-tcp',
    address: '192.0.2.17:502',
    pollMs: BigInt(POLL_MS),
    tags: mapValues(item.tags, tag),
  });
  const devices = Object.entries(SEGMENTS).map(([segment, item]) =>
    mapValues(item.devices, device(segment)),
  );
  const home = (name) => cluster.segments.find((segment) => segment.name === name).home;
  const segments = mapValues(SEGMENTS, ({ description }, name) => ({
    description,
    home: home(name),
  }));
  const classes = mapValues(CLASSES, (item) => ({
    ...item,
    maxShelveMs: BigInt(item.maxShelveMs),
  }));
  const interlocks = mapValues(INTERLOCKS, ({ description, stage, require, tags }) => ({
    description,
    stage,
    require,
    tags,
  }));
  return create(SiteSchema, {
    name: SITE_NAME,
    classes,
    segments,
    devices: Object.assign({}, ...devices),
    interlocks,
  });
}

/** Returns the tags that match one of the globs, or all tags if there are no globs. */
export function selected(lab, selectors) {
  // A selector with fewer than three parts matches everything below it.
  const pattern = (glob) =>
    glob.includes('**') || glob.split('/').length > 2 ? glob : `${glob}/**`;
  const wildcards = { '**': '.*', '*': '[^/]*', '?': '[^/]', '.': '\\.' };
  const globs = selectors.map(
    (glob) => new RegExp(`^${pattern(glob).replace(/\*\*|[*?.]/g, (part) => wildcards[part])}$`),
  );
  return globs.length === 0
    ? lab.tags
    : lab.tags.filter(({ tag }) => globs.some((glob) => glob.test(tag)));
}

/** Returns the tags with their values, owners and setpoints. */
export function readings(tags, cluster) {
  return tags.map((tag) => {
    const setpoint = cluster.setpoints.get(tag.tag);
    const ramp = cluster.operate.rampOf(tag.tag);
    return create(TagReadingSchema, {
      tag: tag.tag,
      unit: tag.unit,
      owner: cluster.ownerOf(tag.device),
      access: tag.access,
      description: tag.description,
      display: displayOf(tag),
      type: tag.type,
      pollMs: BigInt(POLL_MS),
      rung: tag.device.startsWith('furnace/') ? 'F5' : 'F1',
      ...(cluster.operate.isHeld(tag) && { hold: { reason: TagHoldReason.DANGEROUS } }),
      ...(ramp && { ramp }),
      ...(tag.limits && { limits: tag.limits }),
      ...(tag.at && {
        sample: {
          timeUnixNs: BigInt(tag.at) * 1_000_000n,
          quality: tag.quality,
          value: { kind: kindOf(tag) },
        },
      }),
      ...(setpoint && {
        setpoint: {
          value: setpoint.value,
          revision: setpoint.revision,
          state: setpoint.state,
          actor: setpoint.actor,
          reason: setpoint.reason,
          commandId: setpoint.id,
        },
      }),
    });
  });
}

/** Builds a frame with the latest sample of each tag that has one. */
export function frame(all, term, generation, now) {
  const ids = all.flatMap(({ at }, id) => (at ? [id] : []));
  const tags = ids.map((id) => all[id]);
  return create(LiveFrameSchema, {
    term: BigInt(term),
    generation,
    baseUnixMs: BigInt(now),
    ids,
    values: tags.map(({ value }) => (typeof value === 'string' ? NaN : value)),
    dtMs: tags.map(({ at }) => at - now),
    qualities: tags.map(({ quality }) => quality),
    texts: Object.fromEntries(
      ids.flatMap((id) => (typeof all[id].value === 'string' ? [[id, all[id].value]] : [])),
    ),
  });
}

/** Encodes a message for the live socket. */
export function encode(kind, value) {
  return toBinary(LiveResponseSchema, create(LiveResponseSchema, { kind: { case: kind, value } }));
}

/** The mock's short descriptions also serve as titles. */
function displayOf({ description, action }) {
  return { title: description.length <= 18 && !action ? description : '' };
}
