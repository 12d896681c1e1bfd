// Finds the measurement that belongs beside a setpoint. This module does no I/O.

import { Access, type Device } from '../../gen/labkeeper/v1/site_pb.js';

/**
 * Returns the name of the tag's declared position or readback. Without one, it is the only
 * measurement in the same unit whose name has the same start, as for `zone1_setpoint` and
 * `zone1_temperature`. The page shows both names, so a wrong pair misleads nobody.
 */
export function measurementOf(name: string, { tags }: Pick<Device, 'tags'>): string | undefined {
  const setpoint = tags[name];
  if (!setpoint || setpoint.action) return undefined;

  const declared = [setpoint.position, setpoint.verify?.readback];
  const other = declared.find((each) => each && each !== name);
  if (other) return other;

  const [, stem] = /^(.+)_(?:setpoint|target|sp)$/.exec(name) ?? [];
  const candidates = Object.entries(tags).filter(
    ([each, { access, unit }]) =>
      access !== Access.READ_WRITE &&
      access !== Access.WRITE &&
      unit === setpoint.unit &&
      (each === stem || each.startsWith(`${stem}_`)),
  );
  return stem && candidates.length === 1 ? candidates[0]?.[0] : undefined;
}
