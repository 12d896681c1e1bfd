// Saves a text or an image as a downloaded file.

import { type CsvDialect, type IsNumber, toDialect } from '../../format/csv-dialect';

export function save(name: string, content: string | Blob): void {
  const url = URL.createObjectURL(
    typeof content === 'string' ? new Blob([content], { type: 'text/plain' }) : content,
  );
  Object.assign(document.createElement('a'), { href: url, download: name }).click();
  URL.revokeObjectURL(url);
}

/** Saves a plain CSV text in the dialect that the user has chosen in `CsvFormat.svelte`. */
export function saveCsv(
  name: string,
  csv: string,
  dialect: CsvDialect,
  isNumber: IsNumber = () => false,
): void {
  save(name, new Blob([toDialect(csv, dialect, isNumber)], { type: 'text/csv' }));
}
