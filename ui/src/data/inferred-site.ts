// Infers the site configuration from tag readings, because the remote view does not receive the
// configuration. This module does no I/O.

import { create } from '@bufbuild/protobuf';
import {
  DeviceSchema,
  type GetSiteResponse,
  GetSiteResponseSchema,
  type Site,
  TagSchema,
} from '../gen/labkeeper/v1/site_pb.js';
import type { TagReading } from '../gen/labkeeper/v1/tag_pb.js';

export function inferSite(readings: readonly TagReading[]): GetSiteResponse {
  const devices: Site['devices'] = Object.create(null);
  for (const { tag, description, type, unit, access, limits, labels, display } of readings) {
    const [segment = '', device = '', name = ''] = tag.split('/');
    devices[device] ??= create(DeviceSchema, { segment });
    devices[device].tags[name] = create(TagSchema, {
      description,
      type,
      unit,
      access,
      limits,
      labels,
      display,
    });
  }
  return create(GetSiteResponseSchema, { site: { devices } });
}
