// Decides which keys apply to a tag of some driver and type, and adapts their fields to it. This
// module does no I/O.

import { formatUnit } from '../../format/number';
import { type Custom, isUnder, valueAt } from './keys';
import { isTable, type Table } from './schema';

/** The keys that only a writable tag has. */
const WRITE_KEYS = [
  ...['access', 'limits', 'verify', 'safe', 'safe_ramp', 'ramp', 'ramp_interval', 'stop', 'done'],
  ...['action', 'select', 'two_person', 'takeover', 'dangerous', 'setpoint_alarm', 'write'],
  ...['then', 'reply', 'response_decimals', 'publish', 'payload', 'read_modify_write'],
  ...['method', 'command', 'position'],
];
/** The keys whose numbers are in the tag's unit, and those in that unit per second. */
const QUANTITY_KEYS = [
  ...['offset', 'deadband', 'limits.min', 'limits.max', 'valid.min', 'valid.max'],
  ...['display.min', 'display.max', 'verify.tolerance', 'over_range.value', 'under_range.value'],
];
const RATE_KEYS = ['ramp', 'safe_ramp'];

const USUAL_UNITS = ['°C', 'K', 'V', 'A', 'W', 'Hz', 'mbar', 'bar', 'Pa', 'l/min', 'mm', 's', '%'];
const TYPE_TEXTS: Record<string, string> = {
  bool: 'Switch: off or on',
  u16: 'Whole number, 0 to 65535 (u16)',
  i16: 'Whole number with sign (i16)',
  u32: 'Whole number, 32 bits (u32)',
  i32: 'Whole number with sign (i32)',
  u64: 'Whole number, 64 bits (u64)',
  i64: 'Whole number with sign (i64)',
  f32: 'Decimal number, 32 bits (f32)',
  f64: 'Decimal number, 64 bits (f64)',
};
const ARRAY_ELEMENTS = ['f64', 'f32', 'u8', 'i8', 'u16', 'i16', 'u32', 'i32', 'u64', 'i64'];
/** The type that a new text gets. Its length has a field of its own. */
const TEXT_TYPE = 'string(32)';

const isModbus = (driver: string) => driver.startsWith('modbus');
const isLine = (driver: string) => driver === 'scpi' || driver === 'line';
const typeOf = (tag: Table) => String(tag['type'] ?? '');
export const isWritable = (tag: Table) => tag['access'] === 'rw' || tag['access'] === 'w';

/** Returns why a tag cannot be writable, or an empty string. */
export function whyReadOnly(driver: string, tag: Table): string {
  if (driver === 'computed') return 'A computed tag is read-only.';
  if (typeOf(tag).startsWith('array')) return 'An array is read-only.';
  if (/^(input|discrete):/.test(String(tag['register'])))
    return 'Only holding registers and coils can be written.';
  return '';
}

/** Splits a tag into the keys for writing, and those that a read-only tag keeps. */
export function splitWriteKeys(driver: string, tag: Table): { kept: Table; removed: Table } {
  const entries = Object.entries(tag);
  return {
    kept: Object.fromEntries(entries.filter(([key]) => !isForWriting(driver, key))),
    removed: Object.fromEntries(entries.filter(([key]) => isForWriting(driver, key))),
  };
}

function isForWriting(driver: string, name: string): boolean {
  // For MQTT, `require` is a field of the received messages.
  if (name === 'require' || name.startsWith('require.')) return isLine(driver);
  return WRITE_KEYS.some((key) => isUnder(name, key));
}

/** Returns whether a key has a meaning for this tag. */
export function appliesToTag(driver: string, tag: Table, name: string): boolean {
  if (isForWriting(driver, name) && !isWritable(tag)) return false;

  const type = typeOf(tag);
  const isArray = type.startsWith('array');
  const isText = type.startsWith('string');
  const isSwitch = type === 'bool';
  const isNumber = !isArray && !isText && !isSwitch;
  const isInteger = /^([iu]|bcd)\d/.test(type);
  const isMeasured = driver !== 'computed';
  const register = String(tag['register'] ?? '');
  const hasBytes = !/^(coil|discrete):/.test(register);
  const hasBits = register.includes('.') || tag['bit'] !== undefined;
  const hasReadback = tag['verify'] !== undefined;
  const hasRange = isNumber && isMeasured && driver !== 'python';

  const rules: [entries: string[], applies: boolean][] = [
    [['unit', 'digits', 'decimals', 'display'], isNumber || isArray],
    [['scale', 'offset'], (isNumber || isArray) && isMeasured],
    [['deadband', 'valid', 'limits', 'ramp', 'ramp_interval', 'safe_ramp', 'position'], isNumber],
    [['labels'], isSwitch || isInteger],
    [['invalid'], isMeasured && !isArray],
    [['max_age'], isMeasured && !isArray],
    [['measure_needs_operate'], isMeasured],
    [['poll'], driver !== 'mqtt'],
    [['over_range.words', 'under_range.words'], hasRange && (isLine(driver) || driver === 'mqtt')],
    [['over_range.status', 'under_range.status'], hasRange && tag['status'] !== undefined],
    [['over_range', 'under_range'], hasRange],
    [['word_order'], /(32|64)$/.test(String(tag['of'] ?? type))],
    [['byte_order'], hasBytes],
    [['bit'], isSwitch && hasBytes],
    [['of', 'read_modify_write'], hasBits],
    [['trim', 'encoding', 'duration'], isText],
    [['hex', 'byte'], isInteger || isSwitch],
    [['matches'], isSwitch],
    [['response_decimals'], type.startsWith('f')],
    [['states'], isNumber],
    [['field', 'parse', 'status', 'instead', 'monitor'], !isArray],
    [['x'], isArray],
    [['block'], isArray && isLine(driver)],
    [['verify.tolerance', 'verify.timeout'], hasReadback],
    [['verify.relative'], hasReadback && isNumber],
  ];
  const rule = rules.find(([entries]) => entries.some((entry) => isUnder(name, entry)));
  return rule?.[1] ?? true;
}

/** Returns the spellings of a unit that may follow a number. */
export const spellingsOf = (unit: string, suffix = '') =>
  unit === '' ? [] : [`${formatUnit(unit)}${suffix}`, `${unit}${suffix}`];

/** Returns the field for one value of a tag: a choice of its states, a number or a text. */
export function valueField(type: string, labels: Table, unit: string): Custom {
  if (type === 'bool') {
    const off = labels['false'] ?? labels['0'] ?? 'off';
    const on = labels['true'] ?? labels['1'] ?? 'on';
    return {
      options: [
        [false, String(off)],
        [true, String(on)],
      ],
    };
  }
  if (type.startsWith('string')) return { schema: { type: 'string' } };

  const states = Object.entries(labels).map(([code, text]) => [Number(code), `${text}`] as const);
  if (states.length > 0) return { options: states };
  return { schema: { type: 'number' }, units: spellingsOf(unit) };
}

function typeOptions(driver: string, type: string): [string, string][] {
  if (driver === 'computed') return [['bool', 'Switch: off or on']];

  const options = Object.entries(TYPE_TEXTS);
  options.push([type.startsWith('string') ? type : TEXT_TYPE, 'Text']);
  if (isModbus(driver)) options.push(['bcd16', 'BCD, 4 digits'], ['bcd32', 'BCD, 8 digits']);
  else if (driver !== 'mqtt')
    for (const element of ARRAY_ELEMENTS)
      options.push([`array(${element})`, `Array of ${element}`]);
  if (driver === 'python') options.push(['array', 'Array of the driver’s type']);
  return options;
}

/** Adapts the fields to a tag. `siblings` are the names of the tags of its device. */
export function tagFields(
  driver: string,
  tag: Table,
  siblings: readonly string[],
): Record<string, Custom> {
  const type = typeOf(tag);
  const unit = String(tag['unit'] ?? '');
  const labels = valueAt(tag, 'labels');
  const options = siblings.map((name) => [name, name] as const);
  const isRead = tag['access'] !== 'w';

  return {
    ...Object.fromEntries(QUANTITY_KEYS.map((key) => [key, { units: spellingsOf(unit) }])),
    ...Object.fromEntries(RATE_KEYS.map((key) => [key, { units: spellingsOf(unit || '1', '/s') }])),
    type: {
      options: typeOptions(driver, type),
      ...(driver === 'computed' && { placeholder: 'Number' }),
    },
    unit: { suggestions: USUAL_UNITS },
    ask: { isRequired: isRead },
    topic: { isRequired: isRead },
    write: { isRequired: true },
    publish: { isRequired: true },
    access: {
      options: [
        ['rw', 'Read and write'],
        ['w', 'Write only'],
      ],
      isRequired: true,
    },
    labels:
      type === 'bool' ? { hint: 'A word for each state.', example: 'off = closed\non = open' } : {},
    safe: { ...valueField(type, isTable(labels) ? labels : {}, unit), placeholder: 'None' },
    'verify.readback': { options, placeholder: isRead ? 'The tag itself' : 'None', example: '' },
    stop: { options, placeholder: 'None', example: '' },
    x: { options, placeholder: 'None', example: '' },
    require: { label: 'Field that each message must have' },
  };
}
