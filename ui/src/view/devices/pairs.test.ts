import { create } from '@bufbuild/protobuf';
import { expect, it } from 'vitest';
import { Access, DeviceSchema } from '../../gen/labkeeper/v1/site_pb.js';
import { measurementOf } from './pairs';

it('pairs a setpoint with its readback, or else with the only measurement of its name', () => {
  const access = Access.READ_WRITE;
  const device = create(DeviceSchema, {
    tags: {
      target: { access, verify: { readback: 'field' } },
      zone1_setpoint: { access, unit: 'K', verify: { readback: 'zone1_setpoint' } },
      zone1_temperature: { unit: 'K' },
      zone1_output: { unit: '%' },
      water_setpoint: { access, unit: 'K' },
      water_in: { unit: 'K' },
      water_out: { unit: 'K' },
    },
  });

  expect(
    ['target', 'zone1_setpoint', 'water_setpoint'].map((name) => measurementOf(name, device)),
  ).toEqual(['field', 'zone1_temperature', undefined]);
});
