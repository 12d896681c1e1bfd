// Finds the control lock on a device. Scopes have the form `device/NAME`, `segment/NAME` or
// `group/NAME`. This module does no I/O.

import type { Control } from '../gen/labkeeper/v1/control_pb.js';
import type { Site } from '../gen/labkeeper/v1/site_pb.js';

/** Checks whether a scope includes the device of a path ("segment/device" or longer). */
export function covers(
  scope: string,
  path: string,
  site: Pick<Site, 'groups'> | undefined,
): boolean {
  const [segment, device = ''] = path.split('/');
  const [kind, name = ''] = scope.split('/');
  if (kind === 'group') return site?.groups[name]?.devices.includes(device) === true;
  return kind === 'segment' ? name === segment : name === device;
}

/**
 * Returns the control lock that covers the device of a path ("segment/device" or longer). If
 * several do, the oldest takes precedence.
 */
export function controlOf(
  held: readonly Control[],
  path: string,
  site: Pick<Site, 'groups'> | undefined,
): Control | undefined {
  const covering = held.filter(({ scope }) => covers(scope, path, site));
  return covering.reduce<Control | undefined>(
    (first, each) => (first && first.sinceUnixMs <= each.sinceUnixMs ? first : each),
    undefined,
  );
}
