// Records measured results as Markdown table rows, in the file that LABKEEPER_FIGURES names.

import { appendFileSync } from 'node:fs';

export interface Measurement {
  label: string;
  unit: string;
  values: readonly number[];
  /** The maximum allowed value. */
  budget?: number;
}

export function record({ label, unit, values, budget }: Measurement): void {
  const sorted = [...values].sort((a, b) => a - b);
  const format = (value = NaN) =>
    value.toFixed(Math.abs(value) < 100 && !Number.isInteger(value) ? 1 : 0);
  const row = [
    label,
    unit,
    values.length,
    format(sorted[Math.floor(sorted.length / 2)]),
    format(sorted.at(-1)),
    budget ?? '',
  ];
  const line = `| ${row.join(' | ')} |`;
  console.log(line);
  const file = process.env['LABKEEPER_FIGURES'];
  if (file) appendFileSync(file, `${line}\n`);
}
