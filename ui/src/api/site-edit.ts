// API calls that read and change single keys of the site configuration. Tables and values are those
// of site.toml.

import type { MessageInitShape } from '@bufbuild/protobuf';
import {
  EditSiteRequestSchema,
  EditSiteResponseSchema,
  ExploreDeviceRequestSchema,
  ExploreDeviceResponseSchema,
  GetSiteKeysRequestSchema,
  GetSiteKeysResponseSchema,
  GetSiteSchemaResponseSchema,
  ListSiteVersionsResponseSchema,
} from '../gen/labkeeper/v1/site_edit_pb.js';
import type { Client } from './client';

export type EditRequest = MessageInitShape<typeof EditSiteRequestSchema>;

/**
 * How long a node may take to read or check a configuration, in ms. A site with 100,000 tags needs
 * a few seconds.
 */
const SITE_MS_MAX = 8_000;
/** How long a node waits for the cleanup of the runs that a change stops, in ms. */
const CLEANUP_MS_MAX = 5_000;
/** How long a probe may take, in ms. A node waits eight seconds for the owner of the segment. */
const PROBE_MS_MAX = 10_000;

export class SiteEditApi {
  constructor(private readonly client: Client) {}

  schema = async () =>
    (
      await this.client.call(GetSiteSchemaResponseSchema, {
        method: 'GET',
        path: 'api/v1/site/schema',
        waitMs: SITE_MS_MAX,
      })
    ).json;

  keys = (path: readonly string[]) =>
    this.client.post(
      GetSiteKeysRequestSchema,
      GetSiteKeysResponseSchema,
      'api/v1/site/keys',
      { path: [...path] },
      { waitMs: SITE_MS_MAX },
    );

  versions = async () =>
    (await this.client.get(ListSiteVersionsResponseSchema, 'api/v1/site/versions')).versions;

  /** It is idempotent on any node, because it names the version that it changes. */
  edit = (request: EditRequest) =>
    this.client.post(EditSiteRequestSchema, EditSiteResponseSchema, 'api/v1/site/edit', request, {
      waitMs: request.dryRun ? SITE_MS_MAX : SITE_MS_MAX + CLEANUP_MS_MAX,
    });

  /** It goes to one node only, because an instrument may treat a query as a command. */
  explore = (json: string, query: string) =>
    this.client.post(
      ExploreDeviceRequestSchema,
      ExploreDeviceResponseSchema,
      'api/v1/site/explore',
      { json, query },
      { waitMs: PROBE_MS_MAX, noRetry: true },
    );
}
