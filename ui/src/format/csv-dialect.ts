// Rewrites a plain CSV file so that a spreadsheet opens it by a double click. This module does no
// I/O.
//
// A spreadsheet takes the separator and the decimal sign from the computer's region, and reads
// UTF-8 only after a byte order mark. It has no time zones, and takes a time with T and Z as text.

import { formatClock, formatLocalInput } from './time';

const SPREADSHEETS = {
  point: { separator: ',', decimal: '.' },
  comma: { separator: ';', decimal: ',' },
  swiss: { separator: ';', decimal: '.' },
} as const;

type Spreadsheet = keyof typeof SPREADSHEETS;
export type CsvDialect = 'plain' | Spreadsheet;

/** Checks whether a cell holds a number or a time. A text such as the label "1.10" must stay as it is. */
export type IsNumber = (title: string, row: readonly string[]) => boolean;

const BYTE_ORDER_MARK = String.fromCharCode(0xfeff);
const UTC_TIME = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z$/;
/** The title of the column that says when a row was recorded. */
const TIME_TITLE = 'time';
const NUMBER = /^-?\d+\.\d+(e[+-]?\d+)?$/i;

/** Returns the dialects to choose from. The spreadsheet of the locale comes first. */
export function csvDialects(locale: string): { name: CsvDialect; text: string }[] {
  const hasComma = new Intl.NumberFormat(locale).format(1.5).includes(',');
  const own = hasComma ? 'comma' : /-(CH|LI)$/i.test(locale) ? 'swiss' : 'point';
  const names = new Set<Spreadsheet>([own, 'point', 'comma', 'swiss']);

  const spreadsheets = [...names].map((name) => {
    const { separator, decimal } = SPREADSHEETS[name];
    const example = `1${decimal}5${separator} 2${decimal}5`;
    return { name, text: `${name === own ? 'My spreadsheet' : 'Spreadsheet'} (${example})` };
  });
  return [{ name: 'plain', text: 'Plain CSV' }, ...spreadsheets];
}

export function isCsvDialect(name: string | null | undefined): name is CsvDialect {
  return name === 'plain' || Object.hasOwn(SPREADSHEETS, name ?? '');
}

/** Converts a CSV file whose first line has the titles. Times get the displayed zone. */
export function toDialect(csv: string, dialect: CsvDialect, isNumber: IsNumber): string {
  if (dialect === 'plain') return csv;

  const { separator, decimal } = SPREADSHEETS[dialect];
  const quoted = (cell: string) =>
    cell.includes(separator) || /["\r\n]/.test(cell) ? `"${cell.replaceAll('"', '""')}"` : cell;

  let titles: string[] | undefined;
  const lines = [BYTE_ORDER_MARK];
  for (const row of rowsOf(csv)) {
    const cells = row.map((cell, index) => {
      const title = titles?.[index];
      if (title === undefined) return quoted(cell);

      const isTime = UTC_TIME.test(cell) && (title === TIME_TITLE || isNumber(title, row));
      if (isTime) return quoted(localTime(Date.parse(cell)).replace('.', decimal));

      const isDecimal = NUMBER.test(cell) && isNumber(title, row);
      return quoted(isDecimal ? cell.replace('.', decimal) : cell);
    });
    lines.push(`${cells.join(separator)}\r\n`);
    titles ??= row;
  }
  return lines.join('');
}

/** Checks whether a title such as "voltage [V]" belongs to the column with this name. */
export function isTitleOf(title: string, name: string): boolean {
  const unescaped = title.replace(/^'/, '');
  return unescaped === name || unescaped.startsWith(`${name} [`);
}

/** Formats a time as "2026-11-22 16:24:05", with milliseconds if it has any. */
function localTime(unixMs: number): string {
  const [date] = formatLocalInput(unixMs).split('T');
  return `${date} ${formatClock(unixMs, unixMs % 1_000 !== 0)}`;
}

function* rowsOf(csv: string): Generator<string[]> {
  const cell = /(?:"([^"]*(?:""[^"]*)*)"|([^",\r\n]*))(,|\r?\n|$)/y;

  let row: string[] = [];
  while (cell.lastIndex < csv.length || row.length > 0) {
    const match = cell.exec(csv);
    if (!match) throw new Error('The file is not valid CSV. Save it as plain CSV.');

    const [, inQuotes, plain = '', end] = match;
    row.push(inQuotes?.replaceAll('""', '"') ?? plain);
    if (end !== ',') {
      yield row;
      row = [];
    }
  }
}
