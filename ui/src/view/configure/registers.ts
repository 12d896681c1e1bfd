// Reads Modbus addresses as manuals print them. This module does no I/O.

/** The table of each first digit of a number such as 40001. */
const TABLES: Record<string, string> = { 0: 'coil', 1: 'discrete', 3: 'input', 4: 'holding' };
const ADDRESS_MAX = 65_535;
/** The most registers that a node reads in one probe. */
const RANGE_MAX = 24;
/** The most ranges of one probe. They are read in turn, so more would make the values slow. */
const RANGES_MAX = 8;

interface Register {
  table: string;
  /** Counted from 0. */
  address: number;
}

const REMEDY = 'Type it like 40001 or 30001, or with its table and counted from 0, like holding:0.';
const format = ({ table, address }: Register) => `${table}:${address}`;

/**
 * Parses `holding:10`, `40011`, `400011` or `4x0011`. A plain number such as 17 is not a register,
 * because it has no table and may count from 0 or from 1.
 */
function parse(text: string): Register | undefined {
  const named = /^(coil|discrete|input|holding) *: *(\d+|0x[\da-f]+)$/.exec(text);
  // `0x` starts a hexadecimal number far more often than a coil address.
  const numbered = /^([0134])(\d{4,5})$/.exec(text) ?? /^([134])x(\d+)$/.exec(text);

  const table = named ? named[1] : TABLES[numbered?.[1] ?? ''];
  const address = named ? Number(named[2]) : Number(numbered?.[2]) - 1;
  return table && address >= 0 && address <= ADDRESS_MAX ? { table, address } : undefined;
}

/** Converts one register, with optional bits, to the site's notation. `note` shows the result. */
export function parseRegister(typed: string): { value?: string; note?: string; problem?: string } {
  const text = typed.trim();
  const [, address = '', bits = ''] =
    /^(.*?)(\.\d{1,2}(?:-\d{1,2})?)?$/s.exec(text.toLowerCase()) ?? [];
  const register = parse(address);
  if (!register) return { problem: `“${text}” is not a register. ${REMEDY}` };

  const value = `${format(register)}${bits}`;
  return value === text ? { value } : { value, note: `${text} is ${value}, counted from 0.` };
}

/** Returns the number that most manuals print for a register such as `holding:10`, if it is one. */
export function numberInManuals(text: string): string | undefined {
  const register = text.includes(':') ? parse(text) : undefined;
  if (!register) return undefined;

  const digit = Object.keys(TABLES).find((digit) => TABLES[digit] === register.table);
  return `${digit}${String(register.address + 1).padStart(4, '0')}`;
}

export interface Ranges {
  /** One query for each range, as a node reads it. */
  queries: string[];
  /** How the text was understood, if its notation differs. */
  note?: string;
  problem?: string;
}

/** Converts the registers of a probe, such as `30001, 40011-40014, input:0-2`. */
export function parseRanges(text: string): Ranges {
  const parts = text
    .replace(/\s*(\.\.|[-–~:])\s*/g, '$1')
    .split(/[\s,;]+/)
    .filter(Boolean);
  if (parts.length > RANGES_MAX)
    return { queries: [], problem: `Probe at most ${RANGES_MAX} ranges at a time.` };

  const queries = [];
  for (const part of parts) {
    const { query, problem } = parseRange(part);
    if (query === undefined) return { queries: [], problem: `“${part}” ${problem}` };
    queries.push(query);
  }

  const notes = queries.flatMap((query, index) =>
    query === parts[index] ? [] : [`${parts[index]} is ${query}`],
  );
  return notes.length > 0 ? { queries, note: `${notes.join('; ')}, counted from 0.` } : { queries };
}

function parseRange(text: string): { query?: string; problem?: string } {
  const [start = '', end, ...rest] = text.toLowerCase().split(/\.\.|[-–~]/);
  const first = parse(start);
  if (!first || rest.length > 0) return { problem: `is not a register. ${REMEDY}` };
  if (end === undefined) return { query: format(first) };

  // The end of a range has the notation of its start.
  const isBare = start.includes(':') && !end.includes(':');
  const last = parse(isBare ? `${first.table}:${end}` : end);
  if (last?.table !== first.table || last.address < first.address)
    return { problem: 'is not a range. Type it like 40001-40010 or input:0-2.' };
  if (last.address - first.address >= RANGE_MAX)
    return { problem: `has more than ${RANGE_MAX} registers. Split it into shorter ranges.` };

  return { query: `${format(first)}..${last.address}` };
}
