// API calls for screens. `minVersion` is the last version of the site's documents that this page
// has seen, so a lagging node catches up.

import type { MessageInitShape } from '@bufbuild/protobuf';
import {
  DeleteDocumentRequestSchema,
  DeleteDocumentResponseSchema,
  ListDocumentsResponseSchema,
} from '../gen/labkeeper/v1/document_pb.js';
import {
  GetImageResponseSchema,
  GetScreenResponseSchema,
  ListScreensResponseSchema,
  type SaveScreenRequest,
  SaveScreenRequestSchema,
  SaveScreenResponseSchema,
} from '../gen/labkeeper/v1/screen_pb.js';
import type { Client } from './client';

/**
 * A save gets 1 ms of timeout for this many bytes of new images, which cross up to three links of 1
 * Mbit/s.
 */
const BYTES_PER_MS = 40;
/**
 * Timeout for a save without images, in ms. A screen has up to 64 KiB, which take half a second at
 * that speed.
 */
const SAVE_MS = 2_000;

export class ScreensApi {
  constructor(private readonly client: Client) {}

  /**
   * With `isPoll`, the response is empty and has `unchanged` set if the version is still
   * `minVersion`.
   */
  list = (minVersion: bigint, isPoll: boolean) =>
    this.client.get(
      ListScreensResponseSchema,
      `api/v1/screens?min_version=${minVersion}${isPoll ? `&unless_version=${minVersion}` : ''}`,
    );

  /** Revision 0 is the current one. */
  get = (name: string, revision: bigint, minVersion: bigint) =>
    this.client.get(
      GetScreenResponseSchema,
      `api/v1/screens/get?name=${encodeURIComponent(name)}&revision=${revision}&min_version=${minVersion}`,
    );

  image = (hash: string) =>
    this.client.get(GetImageResponseSchema, `api/v1/images?hash=${encodeURIComponent(hash)}`);

  save = (request: SaveScreenRequest) => {
    const imageBytes = (request.screen?.cards ?? []).reduce(
      (sum, { imageData }) => sum + imageData.length,
      0,
    );
    const waitMs = SAVE_MS + imageBytes / BYTES_PER_MS;
    return this.client.post(
      SaveScreenRequestSchema,
      SaveScreenResponseSchema,
      'api/v1/screens/save',
      request,
      { waitMs },
    );
  };

  /** Returns the names that a preset card can show. */
  presetNames = async () =>
    Object.keys(
      (await this.client.get(ListDocumentsResponseSchema, 'api/v1/documents?kind=preset'))
        .documents,
    );

  delete = (request: MessageInitShape<typeof DeleteDocumentRequestSchema>) =>
    this.client.post(
      DeleteDocumentRequestSchema,
      DeleteDocumentResponseSchema,
      'api/v1/documents/delete',
      request,
    );
}
