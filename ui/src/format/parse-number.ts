// Parses the text of every number field. The result does not depend on the browser's language.
// The Qt widgets have the same rule for commas.

export interface ParsedNumber {
  /** NaN if there is a problem. */
  number: number;
  /** The number in ASCII, with a decimal point. It keeps all digits of a 64-bit integer. */
  plain: string;
  problem: string;
}

const refused = (problem: string): ParsedNumber => ({ number: NaN, plain: '', problem });

/**
 * Accepts a decimal point or comma, and the minus signs and thin spaces that the UI prints. It
 * never guesses a thousands separator.
 */
export function parseNumber(typed: string): ParsedNumber {
  const text = typed
    .trim()
    .replaceAll('−', '-')
    .replace(/(?<=\d)\u2009(?=\d{3})/g, '');
  const plain = text.replace(',', '.');
  if (/^[+-]?[1-9]\d{0,2},\d{3}$/.test(text))
    return refused(`Type ${text.replace(',', '')} or ${plain}.`);
  // `Number` also accepts texts that are not meant as numbers here, such as '0x10' and 'Infinity'.
  if (!/^[+-]?(\d+\.?\d*|\.\d+)(e[+-]?\d+)?$/i.test(plain)) return refused('This is not a number.');
  const number = Number(plain);
  return Number.isFinite(number)
    ? { number, plain, problem: '' }
    : refused('This number is too large.');
}
