// Where each form shows its keys.

import type { Layout } from './keys';

/** The keys that say where a tag's value is. Each driver has some of them. */
export const SOURCE_KEYS = ['register', 'ask', 'topic', 'pv', 'node', 'parameter', 'json', 'expr'];
export const VALUE_KEYS = ['type', 'word_order', 'unit', 'scale'];
/** The keys below the switch "Writable". */
export const WRITABLE_KEYS = [
  'write',
  'publish',
  'limits',
  'safe',
  'verify.readback',
  'verify.tolerance',
];

export const TAG_LAYOUT: Layout = {
  main: ['title', ...SOURCE_KEYS, ...VALUE_KEYS, ...WRITABLE_KEYS],
  groups: {
    Display: ['description', 'digits', 'decimals', 'labels', 'display', 'x'],
    Reading: ['poll', 'max_age', 'deadband', 'monitor', 'pushed', 'measure_needs_operate'],
    Decoding: [
      ...['offset', 'byte_order', 'bit', 'of', 'index', 'encoding', 'trim', 'duration', 'time'],
      ...['field', 'separator', 'parse', 'hex', 'byte', 'states', 'matches', 'instead'],
      ...['block', 'example'],
    ],
    'Invalid readings': ['valid', 'invalid', 'status', 'over_range', 'under_range'],
    Writing: [
      ...['access', 'payload', 'then', 'reply', 'verify', 'response_decimals'],
      ...['read_modify_write', 'action', 'method', 'command'],
    ],
    'Ramps and moves': ['ramp', 'ramp_interval', 'safe_ramp', 'position', 'stop', 'done'],
    Protection: ['takeover', 'select', 'two_person', 'dangerous', 'setpoint_alarm', 'require'],
    History: ['record', 'was'],
  },
  elsewhere: ['alarms'],
};

export const COMPUTED_LAYOUT: Layout = {
  ...TAG_LAYOUT,
  main: ['title', 'type', 'unit'],
  elsewhere: ['alarms', 'expr'],
};

export const DEVICE_LAYOUT: Layout = {
  main: ['driver', 'address', 'link', 'fingerprint', 'equipment_id', 'segment', 'description'],
  groups: {
    Timing: ['poll', 'timeout', 'max_age', 'effect', 'open_timeout'],
    'Login and encryption': ['user', 'password', 'tls', 'security', 'certificate'],
    'Lines and commands': [
      ...['line.ends', 'line.silence', 'line.pause', 'line.settle', 'line.reply'],
      ...['line.start', 'line.select', 'line.enquiry'],
    ],
    'Identity, errors and checksum': ['line'],
    Protocol: ['unit_id', 'modbus', 'online', 'request', 'partial', 'class', 'settings'],
    'Alarms and watchdog': [
      ...['comm_priority', 'setpoint_alarm', 'alive', 'requirements'],
      ...['watchdog', 'heartbeat'],
    ],
    Protection: ['attached_to', 'operates', 'on_lease_loss', 'exclusive', 'fence'],
    Simulation: ['simulate', 'quirk'],
  },
  // The site has already applied a profile and a base to the tags. A deployment sets the code.
  elsewhere: ['tags', 'profile', 'without', 'base', 'code', 'digest'],
};

export const LIMIT_KEYS = ['limit', 'hi', 'hihi', 'lo', 'lolo'] as const;

export const ALARM_LAYOUT: Layout = {
  main: [
    ...['type', 'priority', ...LIMIT_KEYS, 'from', 'per_s', 'over', 'value'],
    ...['tolerance', 'after', 'expr', 'guidance'],
  ],
  groups: {
    'Delays and margin': ['on_delay', 'off_delay', 'deadband', 'settle'],
    'Help for the operator': ['consequence', 'response_time', 'link'],
    'Reminder and suppression': ['re_alarm', 'class', 'suppress_when'],
  },
  elsewhere: ['name'],
};

export const ROUTE_LAYOUT: Layout = {
  main: ['min_priority', 'email', 'webhook'],
  groups: {
    'When to send': ['hours', 'hours_zone', 'repeat', 'segments', 'resolved'],
    'Format of the webhook': [
      'template',
      'priorities',
      'states',
      'form',
      'headers',
      'success',
      'together',
    ],
  },
  elsewhere: [],
};

export const MAIL_LAYOUT: Layout = {
  main: ['server', 'from', 'user', 'password', 'tls'],
  groups: {},
  elsewhere: [],
};
