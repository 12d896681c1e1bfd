// The mock's lab: its segments, devices and tags, how each value moves, and the alarms.

import { Access } from '../src/gen/labkeeper/v1/site_pb.js';

/** Oscillates around a centre, which is different while the lab has faults. */
const drift =
  (normal, amplitude, seconds, abnormal = normal) =>
  (_, t, phase, { isNormal }) =>
    (isNormal ? normal : abnormal) +
    amplitude * Math.sin(t / 1000 / seconds + phase) +
    amplitude * 0.02 * Math.sin(t / 37 + phase);
/** Like `drift`, on a logarithmic scale. */
const logDrift =
  (normal, amplitude, seconds, abnormal = normal) =>
  (_, t, phase, { isNormal }) =>
    (isNormal ? normal : abnormal) * 10 ** (amplitude * Math.sin(t / 1000 / seconds + phase));
/** Follows another tag with a lag, as water follows a chiller's setpoint. */
const follow = (name, rate) => (value, t, phase, lab) =>
  value + (lab.value(name) - value) * rate + 0.01 * Math.sin(t / 83 + phase);
const constant = (value) => value;

const tag = (access, type) => (description, unit, first, step, more) => ({
  description,
  unit,
  first,
  step,
  type,
  access,
  ...more,
});
const read = tag(Access.READ, 'f32');
const write = (description, unit, first, min, max, more) =>
  tag(Access.READ_WRITE, 'f32')(description, unit, first, constant, {
    limits: { min, max },
    ...more,
  });
const state = tag(Access.READ, 'bool');

/**
 * One minute, in ms. Times below count back from the mock's start. A tag's `lost` is a period
 * without a response. `lastRamp` is its setpoint until `since`, with the rate at which it then
 * moved.
 */
const MIN = 60_000;
/**
 * Defines an alarm. `since` is how long before the mock's start it was raised (ms), or 0.
 * `acknowledgedBy` is the user who acknowledged it, and `ended` is how long before the start it
 * cleared.
 */
const alarm = (name, type, limit, priority, since, guidance, more) => ({
  name,
  type,
  limit,
  priority,
  since,
  guidance,
  ...more,
});

const ZONE_ALARMS = [
  alarm('range', 'levels', undefined, 'medium', 0, 'Look at the heater of the zone.', {
    lo: 590,
    hi: 640,
  }),
];

export const SITE_NAME = 'Mock laboratory';

/** Alarm classes by name. */
export const CLASSES = {
  cooling: { description: 'What keeps the magnet cold', shelvable: true, maxShelveMs: 60 * MIN },
};

export const SEGMENTS = {
  cryo: {
    description: 'Cryostat hall',
    devices: {
      'cryostat-1': {
        description: 'Cryostat of the magnet',
        tags: {
          cold_head: read('Cold head', 'K', 5.62, drift(4.21, 0.02, 9, 5.62), {
            alarms: [
              alarm(
                'too_warm',
                'hi',
                5,
                'critical',
                4 * MIN,
                'Ramp magnet-1 to zero, then check the water valve of chiller-1.',
                {
                  consequence: 'The magnet quenches and the helium boils off.',
                  responseTimeMs: 15 * MIN,
                  class: 'cooling',
                },
              ),
              alarm('too_cold', 'lo', 3.8, 'low', 0, 'Look at its heater.'),
            ],
          }),
          shield: read('Shield', 'K', 41.8, drift(41.8, 0.3, 21), {
            lost: { since: 3.3 * MIN, ended: 1.8 * MIN },
            alarms: [
              alarm('range', 'levels', undefined, 'medium', 0, 'Look at the cold head.', {
                lo: 32,
                hi: 46,
              }),
            ],
          }),
        },
      },
      'chiller-1': {
        description: 'Chiller of the compressors',
        tags: {
          flow: read('Water flow', 'L/min', 3.1, drift(15, 0.2, 5, 3.1), {
            alarms: [
              alarm(
                'low',
                'lo',
                6,
                'high',
                6 * MIN,
                'Open the water valve of chiller-1; look for air in the filter.',
                {
                  consequence: 'The compressor stops by itself.',
                  responseTimeMs: 20 * MIN,
                },
              ),
            ],
          }),
          inlet_temperature: read(
            'Water coming back from the cryostats',
            'degC',
            24,
            drift(24, 0.8, 11),
          ),
          outlet_temperature: read(
            'Water leaving the chiller',
            'degC',
            18,
            follow('temperature_setpoint', 0.02),
          ),
          running_time: tag(Access.READ, 'u32')(
            'Time since midnight that it has run',
            's',
            0,
            (_, t) => Math.floor((t % 86_400_000) / 1000),
          ),
          pump_running: state('Circulation pump', '', 1, () => 1),
          temperature_setpoint: write(
            'Temperature of the water leaving the chiller',
            'degC',
            20,
            5,
            40,
          ),
        },
      },
    },
  },
  magnet: {
    description: 'Magnet',
    devices: {
      'magnet-1': {
        description: 'Superconducting magnet, 9 T',
        tags: {
          current: write('Current', 'A', -115.5, -120, 120, {
            ...{ setpoint: -115.5, selectMs: 10_000, safe: 0 },
            lastRamp: { value: -90, since: 9 * MIN, perS: 0.2 },
          }),
          helium_level: read('Helium level', '%', 71.4, drift(71.4, 0.2, 31), {
            alarms: [alarm('low', 'lo', 50, 'high', 0, 'Refill the helium.')],
          }),
          coil_voltage: read('Coil voltage', 'V', -0.02, drift(-0.02, 0.01, 7)),
        },
      },
    },
  },
  furnace: {
    description: 'Furnace room',
    devices: {
      'furnace-1': {
        description: 'Tube furnace',
        tags: {
          zone1_temperature: read('Zone 1', 'degC', 612.4, drift(612.4, 0.6, 17), {
            alarms: ZONE_ALARMS,
          }),
          zone2_temperature: read('Zone 2', 'degC', 611.8, drift(611.8, 0.5, 23), {
            alarms: ZONE_ALARMS,
          }),
          zone3_temperature: read('Zone 3', 'degC', 606.9, drift(606.9, 0.6, 13), {
            alarms: [
              // It lagged for seven minutes, and is still unacknowledged.
              alarm(
                'lags',
                'lo',
                590,
                'medium',
                22 * MIN,
                'Look at the heater of zone 3 before the next run.',
                { ended: 15 * MIN },
              ),
            ],
          }),
          heater_power: read('Heater power', '%', 42, drift(42, 1.5, 7)),
          tube_pressure: read('Tube pressure', 'mbar', -115.5, drift(-115.5, 0.8, 12)),
          temperature_setpoint: write('Temperature of all zones', 'degC', 614, 20, 1200, {
            setpoint: 614,
            rampPerS: 0.5,
          }),
          runs: tag(Access.READ, 'u32')('Runs so far', '', 412, constant),
          start_run: tag(Access.READ_WRITE, 'bool')('Starts a run', '', 0, constant, {
            action: { probe: 'runs' },
          }),
        },
      },
    },
  },
  vacuum: {
    description: 'Vacuum stand',
    devices: {
      'stand-1': {
        description: 'Pump stand of the chamber',
        tags: {
          gauge_high: read('Ion gauge', 'mbar', 8.8e-7, logDrift(3.1e-8, 0.03, 19, 8.8e-7), {
            alarms: [
              alarm(
                'high',
                'hi',
                5e-7,
                'high',
                32 * MIN,
                'Close the gate valve, then look for the leak.',
                { acknowledgedBy: 'ann' },
              ),
            ],
          }),
          gauge_low: read('Fore line', 'mbar', 2.1e-2, logDrift(2.1e-2, 0.1, 9)),
          turbo_speed: tag(Access.READ_WRITE, 'u16')(
            'Turbo speed',
            '1/min',
            45_000,
            (_, t, p) => Math.round(45_000 + 9 * Math.sin(t / 900 + p)),
            {
              limits: { min: 0, max: 60_000 },
              setpoint: 45_000n,
            },
          ),
          gate_valve_open: tag(Access.READ_WRITE, 'bool')(
            'Gate valve to the beamline',
            '',
            1,
            constant,
            { dangerous: true },
          ),
          backing_pump_mode: tag(Access.READ, 'string(12)')(
            'What the backing pump says',
            '',
            'auto',
            constant,
          ),
        },
      },
    },
  },
  gas: {
    description: 'Gas room',
    devices: {
      'gas-1': {
        description: 'Bottles and recovery',
        tags: {
          argon_bottle: read('Argon bottle', 'bar', 18, drift(164, 0.1, 40, 18), {
            alarms: [
              alarm('low', 'lo', 20, 'medium', 107 * MIN, 'Change the bottle.', {
                acknowledgedBy: 'ben',
              }),
            ],
          }),
          helium_return: read('Helium return', 'bar', 1.08, drift(1.08, 0.02, 15), {
            fails: 'silent',
          }),
          oxygen: read('Oxygen', '%', 20.8, drift(20.8, 0.06, 8), {
            alarms: [
              alarm('range', 'levels', undefined, 'critical', 0, 'Leave the room.', {
                lo: 19.5,
                hi: 22,
              }),
            ],
          }),
        },
      },
    },
  },
  laser: {
    description: 'Laser table',
    devices: {
      'laser-1': {
        description: 'Pump laser',
        tags: {
          power: write('Power', 'W', 1.2, 0, 2, {
            step: (value, t, phase) => 1.2 + 0.004 * Math.sin(t / 3000 + phase),
            setpoint: 1.2,
            safe: 0,
          }),
          water_temperature: read('Chiller', 'degC', 21, drift(21, 0.1, 14)),
          humidity: read('Humidity', '%', 41, drift(41, 0.5, 33), { fails: 'stuck' }),
          filter_age: tag(Access.READ, 'u32')(
            'Hours since the filter was changed',
            'h',
            2004,
            (_, __, ___, { isNormal }) => (isNormal ? 12 : 2004),
            {
              alarms: [
                alarm('due', 'hi', 2000, 'low', 440 * MIN, 'Change the filter at the next stop.', {
                  acknowledgedBy: 'ann',
                }),
              ],
            },
          ),
        },
      },
    },
  },
};

export const INTERLOCKS = {
  laser_water: {
    description: 'The laser is cooled',
    stage: 'protect',
    require: 'laser/laser-1/water_temperature < 25',
    tripReason: 'laser/laser-1/water_temperature is 27.4 °C',
    tags: ['laser/laser-1/power'],
  },
};
