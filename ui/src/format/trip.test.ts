import { create } from '@bufbuild/protobuf';
import { expect, it } from 'vitest';
import { InterlockStatusSchema } from '../gen/labkeeper/v1/interlock_pb.js';
import { SiteSchema } from '../gen/labkeeper/v1/site_pb.js';
import { ValueSchema } from '../gen/labkeeper/v1/value_pb.js';
import { describeForced, describeTrip } from './trip';

const HEATER = 'hall/oven/heater';
const FLOW = 'hall/water/flow';
const bool = (value: boolean) => create(ValueSchema, { kind: { case: 'boolean', value } });
const number = (value: number) => create(ValueSchema, { kind: { case: 'number', value } });

const site = create(SiteSchema, {
  devices: {
    oven: { tags: { heater: { type: 'bool', safe: bool(false) } } },
    water: { tags: { flow: { type: 'f32', unit: 'L/min', display: { decimals: 1 } } } },
  },
  interlocks: { cooling: { description: 'No heating without water' } },
});

function trip(state: string, heater: boolean | undefined, flow: number | undefined) {
  const fields = { name: 'cooling', stage: 'protect', state, tags: [HEATER], inputs: [FLOW] };
  const values = {
    [HEATER]: heater === undefined ? undefined : bool(heater),
    [FLOW]: flow === undefined ? undefined : number(flow),
  };
  const status = create(InterlockStatusSchema, fields);
  return describeTrip(status, site, (tag) => values[tag as keyof typeof values]);
}

it('names the output, the cause, the present input and the reset', () => {
  expect(trip('latched', false, 15)).toEqual({
    title: 'Heater of oven switched off.',
    detail: 'The interlock “No heating without water” needs a reset. Flow is 15.0 L/min now.',
  });
});

it('calls an output off only if it reads so', () => {
  expect(trip('tripped', true, 0).title).toMatch(/^Heater of oven not safe yet/);
  expect(trip('tripped', undefined, undefined)).toEqual({
    title: 'Heater of oven not confirmed safe.',
    detail: 'The interlock “No heating without water” has tripped. Flow has no good reading.',
  });
});

it('has the same words in the logbook', () => {
  const { title, detail } = trip('tripped', false, 0);
  expect(`${title} ${detail}`).toBe(
    `${describeForced(HEATER, 'false', 'cooling', site)} Flow is 0.0 L/min now.`,
  );
});

it('calls a magnet safe only when its field is, and never without a reading', () => {
  const TARGET = 'hall/magnet/target';
  const tags = {
    target: { type: 'f32', unit: 'T', safe: number(0), position: 'field' },
    field: { type: 'f32', unit: 'T' },
  };
  const lab = create(SiteSchema, { devices: { magnet: { tags } } });
  const describe = (field: number | undefined, defeat?: { by: string }) => {
    const fields = { name: 'quench', stage: 'protect', tags: [TARGET], forced: [TARGET] };
    const status = create(InterlockStatusSchema, { ...fields, ...(defeat && { defeat }) });
    const reading = field === undefined ? undefined : number(field);
    return describeTrip(status, lab, (tag) => (tag === TARGET ? number(0) : reading));
  };

  expect(describe(6.8).title).toBe('Target of magnet not safe yet.');
  expect(describe(6.8).detail).toMatch(/Field is 6\.80* T now\.$/);
  expect(describe(undefined).title).toBe('Target of magnet not confirmed safe.');
  expect(describe(0).title).toMatch(/^Target of magnet set to 0/);
  expect(describe(0, { by: 'ann' }).title).toBe('Target of magnet not protected.');
  expect(describeForced(TARGET, '1 T', 'quench', lab)).toMatch(/^Target of magnet set to 1 T\./);
});
