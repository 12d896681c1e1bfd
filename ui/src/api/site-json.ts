// Decodes the site configuration in slices. Ten thousand tags take half a second, during which the
// page must keep showing live values.

import { fromJson, type JsonObject, type JsonValue } from '@bufbuild/protobuf';
import {
  type GetSiteResponse,
  GetSiteResponseSchema,
  TagSchema,
} from '../gen/labkeeper/v1/site_pb.js';

/** A newer node may send fields that this UI does not know. */
const READ_OPTIONS = { ignoreUnknownFields: true };
/** Tags per slice. A slice takes about 10 ms. */
export const SLICE_TAGS = 200;

/**
 * Lets the browser handle other events. It uses a message, because timers are slowed down in a
 * hidden tab.
 */
function pause(): Promise<void> {
  const { port1, port2 } = new MessageChannel();
  return new Promise((resolve) => {
    port1.onmessage = () => resolve(port1.close());
    port2.postMessage(undefined);
  });
}

/** Returns the same message as `fromJson`. Removes the tags from `json`. */
export async function decodeSite(json: JsonValue): Promise<GetSiteResponse> {
  const devices =
    (json as { site?: { devices?: Record<string, { tags?: JsonObject }> } }).site?.devices ?? {};
  const tags = Object.entries(devices).flatMap(([device, fields]) => {
    const entries = Object.entries(fields.tags ?? {});
    delete fields.tags;
    return entries.map(([name, tag]) => ({ device, name, tag }));
  });
  const response = fromJson(GetSiteResponseSchema, json, READ_OPTIONS);
  for (const [index, { device, name, tag }] of tags.entries()) {
    if (index % SLICE_TAGS === SLICE_TAGS - 1) await pause();
    response.site!.devices[device]!.tags[name] = fromJson(TagSchema, tag, READ_OPTIONS);
  }
  return response;
}
