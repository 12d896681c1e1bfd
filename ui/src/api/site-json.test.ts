import { fromJson } from '@bufbuild/protobuf';
import { expect, test } from 'vitest';
import { GetSiteResponseSchema } from '../gen/labkeeper/v1/site_pb.js';
import { decodeSite, SLICE_TAGS } from './site-json';

const siteJson = () => {
  const tags = Object.fromEntries(
    Array.from({ length: 2 * SLICE_TAGS + 1 }, (_, i) => [`tag-${i}`, { unit: 'K', scale: i }]),
  );
  return {
    version: '3',
    site: { name: 'Lab', devices: { oven: { segment: 'hall', tags }, spare: { segment: 'hall' } } },
  };
};

test('a site that is decoded in slices equals one that is decoded at once', async () => {
  expect(await decodeSite(siteJson())).toEqual(fromJson(GetSiteResponseSchema, siteJson()));
  expect(await decodeSite({})).toEqual(fromJson(GetSiteResponseSchema, {}));
});

test('other events are handled while a large site is decoded', async () => {
  const events: string[] = [];
  const { port1, port2 } = new MessageChannel();
  port1.onmessage = () => events.push('live value');
  port2.postMessage(undefined);
  await decodeSite(siteJson());
  port1.close();
  expect(events).toEqual(['live value']);
});
