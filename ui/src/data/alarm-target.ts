// Finds where to respond to an alarm: the relevant devices, their owners, and the users who have
// control of them. This module does no I/O.

import { controlOf } from '../command/control';
import { hasSetpoint } from '../command/entry';
import { tagOfAlarm } from '../format/alarm';
import { formatList } from '../format/list';
import { deviceOfSystemAlarm, systemAlarmOf } from '../format/system-alarm';
import type { AlarmStatus } from '../gen/labkeeper/v1/alarm_pb.js';
import type { GetClusterStatusResponse } from '../gen/labkeeper/v1/cluster_pb.js';
import type { Control } from '../gen/labkeeper/v1/control_pb.js';
import type { Site, Tag } from '../gen/labkeeper/v1/site_pb.js';
import { devicesOfAlarm } from './alarm-equipment';
import { isBookkeeping, isProgram } from './bookkeeping';

/** A device, with its name and its "segment/device" path, or the cluster. */
export type AlarmTarget = { name: string; path: string } | 'cluster';

/** Returns the first device that the guidance names, or else the alarm's own device. */
export function alarmTargetOf(alarm: AlarmStatus, site: Site | undefined): AlarmTarget | undefined {
  const [ownDevice, namedDevice] = devicesOf(alarm, site);
  const name = namedDevice ?? ownDevice;
  if (name) return { name, path: `${site?.devices[name]?.segment}/${name}` };
  return alarm.alarm.startsWith('system/') ? 'cluster' : undefined;
}

/** Returns the paths on which acknowledging an alarm or commenting on it needs the permission. */
export function responsePathsOf({ alarm, segments }: AlarmStatus): string[] {
  if (!alarm.startsWith('system/') || segments.length === 0) return [alarm];

  const device = deviceOfSystemAlarm(alarm) ?? '';
  return segments.map((segment) => `${segment}/${device}`);
}

/** Returns whether this is the alarm about work that is paused after an outage. */
export function isOutageAlarm({ alarm }: AlarmStatus): boolean {
  return systemAlarmOf(alarm)?.kind === 'Outage';
}

/** Returns the preset that an alarm about a failed restore names; undefined for any other alarm. */
export function presetOfAlarm({ alarm }: AlarmStatus): string | undefined {
  const system = systemAlarmOf(alarm);
  return system?.subjectType === 'PRESET' ? system.subject : undefined;
}

/**
 * Returns the tag to operate for an alarm. On the target device it prefers a tag that the guidance
 * names, then one with the alarm's unit, then one with a ramp, then any writable one. Otherwise it
 * returns the alarm's own tag. A program's parameters and bookkeeping are no remedy.
 */
export function tagToOperate(alarm: AlarmStatus, site: Site | undefined): string {
  // Another output of the device is no remedy for a trip.
  if (alarm.alarm.startsWith('interlock/')) return '';

  const target = alarmTargetOf(alarm, site);
  if (!target || target === 'cluster') return tagOfAlarm(alarm.alarm);
  if (isProgram(target.path, site))
    return isBookkeeping(tagOfAlarm(alarm.alarm), site) ? '' : tagOfAlarm(alarm.alarm);

  const guidance = alarm.action.toLowerCase();
  const [, device = '', tagName = ''] = alarm.alarm.split('/');
  const unit = site?.devices[device]?.tags[tagName]?.unit;
  const rankOf = ([name, tag]: [string, Tag]) =>
    guidance.includes(name.replace(/_/g, ' '))
      ? 0
      : unit && tag.unit === unit
        ? 1
        : tag.rampPerS
          ? 2
          : 3;
  const [first] = Object.entries(site?.devices[target.name]?.tags ?? {})
    .filter(([, tag]) => hasSetpoint(tag) && tag.type !== 'bool')
    .sort((a, b) => rankOf(a) - rankOf(b));
  return first ? `${target.path}/${first[0]}` : tagOfAlarm(alarm.alarm);
}

/**
 * Returns text such as "cryostat-1 and magnet-1 are owned by lab-b. ben has control of magnet-1."
 * Unknown facts are omitted.
 */
export function describeOwners(
  alarm: AlarmStatus,
  site: Site | undefined,
  cluster: GetClusterStatusResponse | undefined,
  control: readonly Control[] | undefined,
): string {
  const devices = devicesOf(alarm, site);
  if (!cluster || devices.length === 0) return '';
  const ownerOf = (device: string) =>
    cluster.segments.find(({ name }) => name === site?.devices[device]?.segment)?.owner ?? '';
  const owners = [...new Set(devices.map(ownerOf))].map((owner) => {
    const owned = devices.filter((device) => ownerOf(device) === owner);
    return owner
      ? `${formatList(owned)} ${owned.length > 1 ? 'are' : 'is'} owned by ${owner}.`
      : `No node owns ${formatList(owned)}.`;
  });
  const held = devices.flatMap((device) => {
    const holder = controlOf(
      control ?? [],
      `${site?.devices[device]?.segment}/${device}`,
      site,
    )?.holder;
    return holder ? [`${holder} has control of ${device}.`] : [];
  });
  return [...owners, ...(control && held.length === 0 ? ['Not locked.'] : held)].join(' ');
}

/** Returns the alarm's first device, followed by the devices that its guidance names. */
function devicesOf(status: AlarmStatus, site: Site | undefined): string[] {
  // The remedy of an alarm about a whole segment is on the page of the cluster.
  const system = systemAlarmOf(status.alarm);
  if (system?.subjectType === 'SEGMENT' || isOutageAlarm(status)) return [];

  // The words of a built-in remedy are not names of devices.
  const guidance = status.alarm.startsWith('system/') ? '' : status.action;
  const words = guidance.split(/[^\w.-]+/).map((word) => word.replace(/\.+$/, ''));
  return [...new Set([...devicesOfAlarm(status).slice(0, 1), ...words])].filter(
    (word) => site && Object.hasOwn(site.devices, word),
  );
}
