// The site configuration: segments, devices, tags and alarms. It is fetched once per version.

import type { Client } from '../api/client';
import { type Scale, scaleOf } from '../data/bands';
import type {
  Alarm,
  DeviceCapabilities,
  GetSiteResponse,
  Site,
  Tag,
} from '../gen/labkeeper/v1/site_pb.js';
import type { LiveResponse } from '../gen/labkeeper/v1/live_pb.js';
import { Query, type Timer } from './query.svelte';
import type { StatePart } from './part';

/**
 * Copies the labels of each bool into `labels`, where a `TagReading` has them too. Other code then
 * treats all labels alike.
 */
function withBoolLabels(response: GetSiteResponse): GetSiteResponse {
  for (const tag of Object.values(response.site?.devices ?? {}).flatMap(({ tags }) =>
    Object.values(tags),
  ))
    if (tag.display?.trueLabel)
      tag.labels = { 0: tag.display.falseLabel, 1: tag.display.trueLabel };
  return response;
}

/** Removes the placeholder address of each device without an instrument. */
function withRealAddresses(response: GetSiteResponse): GetSiteResponse {
  for (const [name, device] of Object.entries(response.site?.devices ?? {})) {
    if (response.capabilities[name]?.isVirtual) device.address = '';
  }
  return response;
}

export class SiteConfig implements StatePart {
  readonly query: Query<GetSiteResponse>;
  private version = 0n;
  private latestVersion = 0n;
  /**
   * Whether all tags have arrived. The configuration takes as long to load as the tags and is less
   * urgent, so it is fetched afterwards.
   */
  private hasTags = false;

  constructor(client: Client, timer: Timer, onLoaded: () => void) {
    const load = () => client.getSite().then(withBoolLabels).then(withRealAddresses);
    this.query = new Query(load, timer, undefined, onLoaded);
  }

  /** Undefined until it is loaded. */
  get site(): Site | undefined {
    return this.query.data?.site;
  }

  /**
   * Returns undefined for an ordinary instrument. `path` is that of the device or of one of its
   * tags.
   */
  capabilitiesOf(path: string): DeviceCapabilities | undefined {
    return this.query.data?.capabilities[path.split('/')[1] ?? ''];
  }

  /** Checks whether a device is a program. `path` is that of the device or of one of its tags. */
  isProcedure = (path: string): boolean => this.capabilitiesOf(path)?.isProgram === true;

  /**
   * Checks whether a program stores its own state in this tag. Users neither set it nor need to see
   * its commands.
   */
  isCheckpoint = (tag: string): boolean => tag.endsWith('/progress') && this.isProcedure(tag);

  /**
   * Returns a tag's configuration, or undefined if the tag is unknown or the configuration is not
   * loaded.
   */
  tagOf(path: string): Tag | undefined {
    const [, device = '', tag = ''] = path.split('/');
    return this.query.data?.site?.devices[device]?.tags[tag];
  }

  /**
   * Returns an alarm's configuration, or undefined if it is not a tag's alarm or the configuration
   * is not loaded.
   */
  alarmOf(path: string): Alarm | undefined {
    const [, , , name] = path.split('/');
    return name === undefined
      ? undefined
      : this.tagOf(path)?.alarms.find((alarm) => alarm.name === name);
  }

  /** Checks whether an acknowledgement of this alarm needs a comment. */
  needsComment(alarm: string): boolean {
    return this.site?.classes[this.alarmOf(alarm)?.class ?? '']?.needsComment === true;
  }

  /** Returns the scale of a tag's indicator, or undefined if the tag has no usable limits. */
  scaleOf(path: string): Scale | undefined {
    const tag = this.tagOf(path);
    return tag && scaleOf(tag);
  }

  handle({ kind }: LiveResponse): void {
    if (kind.case === 'snapshot')
      this.hasTags ||= kind.value.first + kind.value.tags.length >= kind.value.total;
    else if (kind.case === 'cluster') this.latestVersion = kind.value.siteVersion;
    if (!this.hasTags || this.latestVersion === this.version) return;
    this.version = this.latestVersion;
    this.query.start();
  }
}
