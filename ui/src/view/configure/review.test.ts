import { create, type MessageInitShape } from '@bufbuild/protobuf';
import { expect, test } from 'vitest';
import type { EditRequest } from '../../api/site-edit';
import {
  EditSiteResponseSchema,
  GetSiteKeysResponseSchema,
  SiteVersionSchema,
} from '../../gen/labkeeper/v1/site_edit_pb.js';
import { SiteChange } from './change.svelte';
import { replacedVersions, type ReviewedItem, reviewedItems } from './changed-values';

type Response = MessageInitShape<typeof EditSiteResponseSchema>;

const timer = { after: (_: number, call: () => void) => (call(), () => {}) };
const textOf = ({ verb, subject, values }: ReviewedItem) =>
  `${verb} ${subject}: ${values.map(({ label, text }) => `${label} ${text}`).join('; ')}`;
const item = (path: string, before: object | undefined, after: object | undefined) => ({
  path: path.split('.'),
  oldJson: JSON.stringify(before) ?? '',
  newJson: JSON.stringify(after) ?? '',
});

test('an added tag is shown with its values', () => {
  const tag = {
    register: 'holding:3',
    scale: 0.1,
    unit: 'degC',
    limits: { min: 0, max: 60 },
    safe: 0,
    alarms: [{ name: 'hot', limit: 55 }],
  };
  const items = [item('devices.oven.tags.top', undefined, tag)];
  const [text, ...others] = reviewedItems(['+ devices.oven.tags.top'], items).map(textOf);

  expect(others).toEqual([]);
  for (const part of ['Add tag oven / top', 'holding:3', '0.1', 'Upper limit 60 °C'])
    expect(text).toContain(part);
  expect(text).toContain('Safe value 0 °C; Alarm hot limit 55');
});

test('an edit shows only the values that change, also in a stored version', () => {
  const path = 'devices.oven.tags.t.alarms.level';
  const lines = [`~ ${path}.limit: hi 30 hihi 35 -> hi 10 hihi 35`];
  const items = [item(path, { hi: 30, hihi: 35 }, { hi: 10, hihi: 35 })];
  const expected = ['Change alarm oven / t / level: High 30 → 10'];

  expect(reviewedItems(lines, items).map(textOf)).toEqual(expected);
  expect(reviewedItems(lines, []).map(textOf)).toEqual(expected);
});

test('the replaced versions are those of other users', () => {
  const edit = (change: string, version: bigint, actor: string) => ({
    change,
    version,
    actor,
    timeUnixNs: 0n,
  });
  const edits = [
    edit('- devices.anneal', 3n, 'bob'),
    edit('~ devices.oven.poll: 2s -> 1s', 3n, 'bob'),
    edit('- notify.ops', 2n, 'ann'),
  ];
  expect(replacedVersions(edits, 'ann')).toMatchObject([
    { actor: 'bob', subjects: ['device anneal', 'device oven'] },
  ]);
});

test('a form names the user who has changed its item', async () => {
  let active = { json: '{"limit":5}', version: 1n };
  const versions = [
    { number: 3n, actor: 'cleo', changes: ['~ notify.ops2.limit: 1 -> 2'], changeCount: 1n },
    { number: 2n, actor: 'bob', changes: ['~ notify.ops.limit: 5 -> 7'], changeCount: 1n },
    { number: 1n, actor: 'dan', changes: ['+ notify.ops'], changeCount: 1n },
  ];
  const api = {
    keys: async () => create(GetSiteKeysResponseSchema, active),
    edit: async () => create(EditSiteResponseSchema),
    versions: async () => versions.map((version) => create(SiteVersionSchema, version)),
  };
  const change = new SiteChange(api, timer, ['notify', 'ops']);
  await change.load();

  active = { json: '{"limit":7}', version: 3n };
  await change.review({ edits: [] });
  expect(change.error).toMatch(/^bob has changed this while you were editing: Limit is now 7/);
});

/** Reviews the removal of a program. `save` answers each attempt to apply it. */
async function reviewRemoval(save: (request: EditRequest, change: SiteChange) => Response) {
  const site = { stoppedPrograms: [] as string[] };
  const plan = () => ({
    changes: ['- devices.anneal'],
    interruptions: [{ device: 'anneal' }],
    stoppedPrograms: [...site.stoppedPrograms],
  });
  const api = {
    keys: async () => create(GetSiteKeysResponseSchema),
    edit: async (request: EditRequest) =>
      create(EditSiteResponseSchema, request.dryRun ? { plan: plan() } : save(request, change)),
    versions: async () => [],
  };
  const change: SiteChange = new SiteChange(api, timer);
  await change.review({ revertTo: 1n });
  return { change, site };
}

const STOPPING = { error: { code: 'LAB2011' } };

test('a change is repeated until the cleanup has ended', async () => {
  const waiting: boolean[] = [];
  const { change } = await reviewRemoval((_, { isWaitingForRuns }) =>
    waiting.push(isWaitingForRuns) < 3 ? STOPPING : { version: 4n },
  );
  await change.apply('ann', '');
  expect([waiting, change.phase, change.savedVersion]).toEqual([[false, true, true], 'saved', 4n]);
});

test('Back ends the wait for a cleanup', async () => {
  let count = 0;
  const { change } = await reviewRemoval((_, change) => {
    if (++count === 2) change.back();
    return STOPPING;
  });
  await change.apply('ann', '');
  expect([count, change.phase, change.isWaitingForRuns]).toEqual([2, 'editing', false]);
});

test('a run that has started since the review is not stopped unseen', async () => {
  let count = 0;
  const { change, site } = await reviewRemoval(() => ({ version: BigInt(++count) }));
  site.stoppedPrograms = ['anneal'];

  await change.apply('ann', '');
  expect([count, change.phase, change.plan?.stoppedPrograms]).toEqual([0, 'reviewing', ['anneal']]);
  await change.apply('ann', '');
  expect(change.phase).toBe('saved');
});

test('a cleanup that cannot be completed is given up only on request', async () => {
  const { change } = await reviewRemoval(({ acceptLoss }) =>
    acceptLoss ? { version: 4n } : { error: { code: 'LAB4019', message: 'it is down' } },
  );
  await change.apply('ann', '');
  expect([change.phase, change.error, change.canSkipCleanup]).toEqual([
    'reviewing',
    'Not saved: it is down.',
    true,
  ]);
  await change.skipCleanup();
  expect(change.phase).toBe('saved');
});
