// The HTTP calls for runs: their records, the queues of programs, and their data.

import type { MessageInitShape } from '@bufbuild/protobuf';
import {
  GetRunDocumentResponseSchema,
  ReadRunRowsResponseSchema,
} from '../gen/labkeeper/v1/run_data_pb.js';
import {
  EditRunRequestSchema,
  ListProgramsResponseSchema,
  ListRunsResponseSchema,
  RunRecordResponseSchema,
  SetQueuePausedRequestSchema,
  SetQueuePausedResponseSchema,
  StartRunRequestSchema,
  StopRunRequestSchema,
} from '../gen/labkeeper/v1/run_record_pb.js';
import type { Client } from './client';

/** How long a node may take to fetch a run's files from the other nodes and to read them, in ms. */
const READ_MS_MAX = 10_000;

export type FileFormat = 'csv' | 'parquet';
type Params = Record<string, string> | string[][];

const query = (path: string, params: Params, waitMs = 0) =>
  ({ method: 'GET', path: `api/v1/${path}?${new URLSearchParams(params)}`, waitMs }) as const;

export const runsApi = (client: Client) => ({
  programs: async (program = '') =>
    (await client.call(ListProgramsResponseSchema, query('programs', { program }))).programs,

  list: (params: Params) => client.call(ListRunsResponseSchema, query('runs/list', params)),

  get: async (id: string) =>
    (await client.call(RunRecordResponseSchema, query('runs/record', { id }))).run,

  start: (request: MessageInitShape<typeof StartRunRequestSchema>) =>
    client.post(StartRunRequestSchema, RunRecordResponseSchema, 'api/v1/runs/start', request),

  stop: (request: MessageInitShape<typeof StopRunRequestSchema>) =>
    client.post(StopRunRequestSchema, RunRecordResponseSchema, 'api/v1/runs/stop', request),

  edit: (request: MessageInitShape<typeof EditRunRequestSchema>) =>
    client.post(EditRunRequestSchema, RunRecordResponseSchema, 'api/v1/runs/edit', request),

  setPaused: (request: MessageInitShape<typeof SetQueuePausedRequestSchema>) =>
    client.post(
      SetQueuePausedRequestSchema,
      SetQueuePausedResponseSchema,
      'api/v1/runs/pause',
      request,
    ),

  rows: (id: bigint, params: Record<string, string>) =>
    client.call(
      ReadRunRowsResponseSchema,
      query('runs/rows', { run: `${id}`, ...params }, READ_MS_MAX),
    ),

  /** Returns a document as JSON text, which is empty if the run has no such document. */
  document: async (id: bigint, name: string) =>
    (
      await client.call(
        GetRunDocumentResponseSchema,
        query('runs/document', { run: `${id}`, name }, READ_MS_MAX),
      )
    ).json,

  download: (id: bigint, format: FileFormat) =>
    client.getFile(
      query('runs/download', { run: `${id}`, format, with_parameters: 'true' }, READ_MS_MAX),
    ),
});
