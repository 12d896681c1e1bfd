// Who has control of a device. Scopes are written `device/NAME`, `segment/NAME` or `group/NAME`. Pure.

import type { Control } from '../gen/labkeeper/v1/control_pb.js';
import type { Site } from '../gen/labkeeper/v1/site_pb.js';

/** Whether a scope has the device of a path, "segment/device" or longer. */
export function covers(scope: string, path: string, site: Pick<Site, 'groups'> | undefined): boolean {
  const [segment, device = ''] = path.split('/');
  const [kind, name = ''] = scope.split('/');
  if (kind === 'group') return site?.groups[name]?.devices.includes(device) === true;
  return kind === 'segment' ? name === segment : name === device;
}

/** The control that covers the device of a path, "segment/device" or longer: if several do, the oldest, which is the one that counts. */
export function controlOf(held: readonly Control[], path: string, site: Pick<Site, 'groups'> | undefined): Control | undefined {
  const covering = held.filter(({ scope }) => covers(scope, path, site));
  return covering.reduce<Control | undefined>((first, each) => (first && first.sinceUnixMs <= each.sinceUnixMs ? first : each), undefined);
}
