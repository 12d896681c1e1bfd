// The HTTP calls for presets and their restores.

import type { MessageInitShape } from '@bufbuild/protobuf';
import {
  DeleteDocumentRequestSchema,
  DeleteDocumentResponseSchema,
} from '../gen/labkeeper/v1/document_pb.js';
import {
  CancelRestoreRequestSchema,
  CancelRestoreResponseSchema,
  CapturePresetRequestSchema,
  CapturePresetResponseSchema,
  ComparePresetResponseSchema,
  GetPresetResponseSchema,
  ListPresetsResponseSchema,
  ListRestoresResponseSchema,
  SavePresetRequestSchema,
  SavePresetResponseSchema,
  StartRestoreRequestSchema,
  StartRestoreResponseSchema,
} from '../gen/labkeeper/v1/preset_pb.js';
import type { Client } from './client';

/** How long a node may wait for the leader and for the owners of the tags, in ms. */
const READ_MS_MAX = 2_000;

const query = (path: string, params: Record<string, string> = {}) =>
  ({
    method: 'GET',
    path: `api/v1/${path}?${new URLSearchParams(params)}`,
    waitMs: READ_MS_MAX,
  }) as const;

export const presetsApi = (client: Client) => ({
  list: async () => (await client.call(ListPresetsResponseSchema, query('presets'))).presets,

  get: (name: string) => client.call(GetPresetResponseSchema, query('presets/get', { name })),

  compare: async (params: {
    name: string;
    other?: string;
    undo?: string;
    cached?: 'true';
    actor: string;
  }) => (await client.call(ComparePresetResponseSchema, query('presets/compare', params))).rows,

  capture: (request: MessageInitShape<typeof CapturePresetRequestSchema>) =>
    client.post(
      CapturePresetRequestSchema,
      CapturePresetResponseSchema,
      'api/v1/presets/capture',
      request,
    ),

  save: (request: MessageInitShape<typeof SavePresetRequestSchema>) =>
    client.post(SavePresetRequestSchema, SavePresetResponseSchema, 'api/v1/presets/save', request),

  remove: (request: {
    id: string;
    name: string;
    expectedRevision: bigint;
    actor: string;
    reason: string;
  }) =>
    client.post(
      DeleteDocumentRequestSchema,
      DeleteDocumentResponseSchema,
      'api/v1/documents/delete',
      { kind: 'preset', ...request },
    ),

  /** Returns the restores of a preset, newest first. */
  restores: async (name: string) =>
    (await client.call(ListRestoresResponseSchema, query('restores', { name }))).restores,

  start: (request: MessageInitShape<typeof StartRestoreRequestSchema>) =>
    client.post(
      StartRestoreRequestSchema,
      StartRestoreResponseSchema,
      'api/v1/restores/start',
      request,
    ),

  cancel: (id: string, actor: string) =>
    client.post(CancelRestoreRequestSchema, CancelRestoreResponseSchema, 'api/v1/restores/cancel', {
      id,
      actor,
    }),
});
