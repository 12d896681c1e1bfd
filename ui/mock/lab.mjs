// A small simulated lab for UI development: the values that its devices read, and their response to
// writes.
//
// It does not depend on nodes, commands, alarms or sockets.

import { Access } from '../src/gen/labkeeper/v1/site_pb.js';
import { Quality } from '../src/gen/labkeeper/v1/value_pb.js';
import { SEGMENTS } from './site.mjs';

/** How often every tag is read, in ms. */
export const POLL_MS = 100;

export class Lab {
  /**
   * Whether the lab is free of faults. By default it has some, so that the UI has something to
   * show.
   */
  isNormal = false;
  /** The writes to devices, in order. */
  writes = [];
  /** Names of the devices that do not respond. */
  silent = new Set();

  /** `bulkTags` adds this many tags to a segment "bulk", to test the UI under load. */
  constructor(bulkTags = 0) {
    this.tags = Object.entries(SEGMENTS).flatMap(([segment, { devices }]) =>
      Object.entries(devices).flatMap(([device, { tags }]) =>
        Object.entries(tags).map(([name, tag]) => ({
          ...tag,
          device: `${segment}/${device}`,
          tag: `${segment}/${device}/${name}`,
        })),
      ),
    );
    for (let i = 0; i < bulkTags; i++) {
      const device = `bulk/unit-${String(Math.floor(i / 50)).padStart(3, '0')}`;
      const step = (_, t, phase) => 12 + 4 * Math.sin(t / 1000 / (3 + (i % 17)) + phase);
      const tag = `${device}/input_${String(i % 50).padStart(2, '0')}`;
      this.tags.push({
        tag,
        device,
        unit: 'mA',
        first: 4,
        step,
        description: '',
        type: 'f32',
        access: Access.READ,
      });
    }
    this.tags.sort((a, b) => (a.tag < b.tag ? -1 : 1));
    this.tags.forEach((tag, i) =>
      Object.assign(tag, {
        value: tag.first,
        at: 0,
        quality: Quality.BAD_NOT_YET_READ,
        phase: i * 1.7,
      }),
    );
    this.byName = new Map(this.tags.map((tag) => [tag.tag, tag]));
  }

  /** Reads every device whose segment is controlled. `now` is UTC in ms. */
  poll(now, isControlled) {
    for (const tag of this.tags) {
      const segment = tag.device.split('/')[0];
      if (!isControlled(segment)) continue;
      const context = {
        value: (name) => this.byName.get(`${tag.device}/${name}`).value,
        isNormal: this.isNormal,
      };
      tag.value = tag.step(tag.value, now, tag.phase, context);
      // Read each tag at least once, so that it has a timestamp.
      const isSilent =
        ((tag.fails === 'silent' && !this.isNormal) || this.silent.has(tag.device.split('/')[1])) &&
        tag.at > 0;
      if (isSilent) tag.quality = Quality.BAD_TIMEOUT;
      // A stuck tag is not updated for half of each minute.
      else if (tag.fails !== 'stuck' || this.isNormal || now % 60_000 < 30_000)
        Object.assign(tag, { quality: Quality.GOOD, at: now });
    }
  }

  silence(device, isSilent) {
    if (isSilent) this.silent.add(device);
    else this.silent.delete(device);
  }

  write(name, value) {
    const tag = this.byName.get(name);
    this.writes.push({ device: tag.device, value });
    tag.value = value;
  }
}
