// Saves the rows and the parameters of a run as a file.

import { type FileFormat, runsApi } from '../../api/runs';
import { isTitleOf } from '../../format/csv-dialect';
import type { RunRecord } from '../../gen/labkeeper/v1/run_record_pb.js';
import type { AppState } from '../../state/page.svelte';
import { save, saveCsv } from '../parts/save';
import { fileNameOf } from './runs';

export async function download(page: AppState, run: RunRecord, format: FileFormat): Promise<void> {
  const api = runsApi(page.client);
  const dialect = page.operator.csvDialect;
  const name = fileNameOf(run, format);

  const file = await api.download(run.id, format);
  if (format !== 'csv' || dialect === 'plain') return save(name, file);

  // These are read after the file, so they include each of its columns.
  const [{ columns }, record] = await Promise.all([
    api.rows(run.id, { limit: '0' }),
    api.get(`${run.id}`),
  ]);
  const textColumns = [
    ...columns.filter(({ element }) => element === 'text').map((column) => column.name),
    ...(record ?? run).parameters
      .filter(({ value }) => value?.kind.case === 'text')
      .map((parameter) => `parameter.${parameter.name}`),
  ];
  const isNumber = (title: string) => !textColumns.some((column) => isTitleOf(title, column));
  saveCsv(name, await file.text(), dialect, isNumber);
}
