// Decides which keys apply to a tag of some driver and type, and adapts their fields to it. This
// module does no I/O.

import { formatUnit } from '../../format/number';
import { type Custom, isUnder, valueAt } from './keys';
import { isTable, type Table } from './schema';
import keyRules from './tag-key-rules.json';

/** What the declaration of a key says about its field. A rule also covers the keys of its table. */
interface KeyRule {
  key: string;
  /** The drivers that have the key. The default is all of them. */
  drivers?: string[];
  isForWriting?: boolean;
  /** The results of `kindOf` for which the key has a meaning. The default is all of them. */
  suits?: string[];
  unit?: string;
}
/** `make fix` generates the file from the keys in proto/model/src/site. */
const KEY_RULES: readonly KeyRule[] = keyRules;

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

function rulesOf(driver: string, name: string): KeyRule[] {
  return KEY_RULES.filter(
    ({ key, drivers }) => isUnder(name, key) && (drivers?.includes(driver) ?? true),
  );
}

function isForWriting(driver: string, name: string): boolean {
  return rulesOf(driver, name).some((rule) => rule.isForWriting);
}

/** Returns the class of a type. A computed tag without a type is a float. */
function kindOf(type: string): string {
  if (type === 'bool') return 'Switch';
  if (type.startsWith('array')) return 'Array';
  if (type.startsWith('string')) return 'Text';
  return /^([iu]|bcd)\d/.test(type) ? 'Integer' : 'Float';
}

/** Returns whether a key has a meaning for this tag. */
export function appliesToTag(driver: string, tag: Table, name: string): boolean {
  if (isForWriting(driver, name) && !isWritable(tag)) return false;

  const kind = kindOf(typeOf(tag));
  const suitsType = rulesOf(driver, name).every((rule) => rule.suits?.includes(kind) ?? true);
  return suitsType && suitsOtherKeys(driver, tag, name);
}

/** Has the conditions that depend on more than the tag's type. */
function suitsOtherKeys(driver: string, tag: Table, name: string): boolean {
  const isMeasured = driver !== 'computed';
  const register = String(tag['register'] ?? '');
  const hasBytes = !/^(coil|discrete):/.test(register);
  const hasBits = register.includes('.') || tag['bit'] !== undefined;
  const hasRange = isMeasured && driver !== 'python';

  const rules: [entries: string[], applies: boolean][] = [
    [['scale', 'offset', 'invalid', 'max_age', 'measure_needs_operate'], isMeasured],
    [['poll'], driver !== 'mqtt'],
    [['over_range.words', 'under_range.words'], isLine(driver) || driver === 'mqtt'],
    [['over_range.status', 'under_range.status'], hasRange && tag['status'] !== undefined],
    [['over_range', 'under_range'], hasRange],
    [['word_order'], /(32|64)$/.test(String(tag['of'] ?? typeOf(tag)))],
    [['byte_order', 'bit'], hasBytes],
    [['of', 'read_modify_write'], hasBits],
    [['block'], isLine(driver)],
    [['verify.tolerance', 'verify.timeout', 'verify.relative'], tag['verify'] !== undefined],
  ];
  const rule = rules.find(([entries]) => entries.some((entry) => isUnder(name, entry)));
  return rule?.[1] ?? true;
}

/** Returns the fields of the keys whose numbers have a declared unit. */
function fieldsWithUnit(declared: string, units: string[]): Record<string, Custom> {
  const keys = KEY_RULES.filter((rule) => rule.unit === declared).map((rule) => rule.key);
  return Object.fromEntries(keys.map((key) => [key, { units }]));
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
    ...fieldsWithUnit('OfTag', spellingsOf(unit)),
    ...fieldsWithUnit('OfTagPerSecond', spellingsOf(unit || '1', '/s')),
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
