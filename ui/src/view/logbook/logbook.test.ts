import { create } from '@bufbuild/protobuf';
import { expect, test } from 'vitest';
import type { Client } from '../../api/client';
import { LogbookApi } from '../../api/logbook';
import { LogbookEntrySchema } from '../../gen/labkeeper/v1/logbook_pb.js';
import { Notes } from '../../state/notes.svelte';
import { foldRestores, notesOfDevices, periodOf, subjectsOf, toCsv, toJsonl } from './entries';

const about = ['cryo/chiller-1/flow'];
const note = create(LogbookEntrySchema, {
  kind: 'note',
  number: 7n,
  author: 'ann',
  content: { text: 'leak test,\n"until five"', atUnixMs: 10_000n, about },
  writtenBy: 'bob',
  writtenUnixMs: 30_500n,
  earlier: [
    { content: { text: '=1+1', atUnixMs: 10_000n, about }, author: 'ann', writtenUnixMs: 20_000n },
  ],
});

test('a note about a tag appears on every tag of its device, in any segment', () => {
  const paths = [
    'cryo/chiller-1/setpoint',
    'hall/chiller-1',
    'chiller-1',
    'cryo/chiller-10/flow',
    '',
  ];
  expect(paths.map((path) => notesOfDevices([note], [path]).length)).toEqual([1, 1, 1, 0, 0]);
});

test('the globs of a card become names of devices and segments', () => {
  expect(subjectsOf(['cryo/a/t', 'cryo/b/*', 'cryo/b/p?', 'hall/**', '*/pump/*'])).toEqual([
    'cryo/a/t',
    'cryo/b',
    'hall',
    'pump',
  ]);
  expect(subjectsOf(['cryo/a', '**'])).toEqual([]);
});

test('an export has every version, and no cell is a formula', () => {
  expect(toCsv([note])).toBe(
    'time,end,kind,number,revision,written_by,written,about,pinned,text,detail,trend\n' +
      "1970-01-01T00:00:10.000Z,,note,7,1,ann,1970-01-01T00:00:20.000Z,cryo/chiller-1/flow,false,'=1+1,,\n" +
      '1970-01-01T00:00:10.000Z,,note,7,2,bob,1970-01-01T00:00:30.500Z,cryo/chiller-1/flow,false,"leak test,\n""until five""",,\n',
  );
  expect(JSON.parse(toJsonl([note]))).toMatchObject({
    revision: 2,
    author: 'ann',
    written_by: 'bob',
    earlier: [{ text: '=1+1' }],
  });
});

test('drafts and visits belong to one user, and a visit ends after ten minutes away', () => {
  const storage = new Map<string, string>();
  let user = 'ann';
  const browser = {
    load: storage.get.bind(storage),
    save: storage.set.bind(storage),
    nextFrame: (run: () => void) => run(),
  };
  const notes = new Notes(
    {} as Client,
    { after: () => () => {}, siteMs: () => 0 },
    browser,
    () => user,
  );
  const lastVisits: number[] = [];
  for (const minute of [1, 5, 30, 31])
    notes.recordVisit(minute * 60_000, (ms) => lastVisits.push(ms / 60_000));
  expect(lastVisits).toEqual([1, 1, 5, 5]);
  notes.saveDraft(0n, { text: 'refilled', about: [], trend: '', pinned: false, revision: 0 });
  expect(notes.loadDraft(0n)?.text).toBe('refilled');
  user = 'bob';
  expect(notes.loadDraft(0n)).toBeUndefined();
});

const command = (number: number, restore = 0) =>
  create(LogbookEntrySchema, { kind: 'command', number: BigInt(number), restore: BigInt(restore) });

test('each restore is one item, even with other entries between its commands', () => {
  const items = foldRestores([
    command(9, 8),
    command(6, 2),
    note,
    command(5),
    command(4),
    command(3, 2),
  ]);
  expect(items.map((item) => item.map(({ number }) => Number(number)))).toEqual([
    [9],
    [6, 3],
    [7],
    [5],
    [4],
  ]);
});

test('a restore is loaded whole, although it is longer than a page', async () => {
  const pages = [[command(7, 3), command(6, 3)], [command(5, 3), command(4, 3)], [command(2)]];
  const call = async () => ({ entries: pages.shift(), nextPageToken: 'more' });
  const list = await new LogbookApi({ call } as unknown as Client).list({});
  expect([list.entries.length, list.hasMore]).toEqual([4, true]);
});

test('a period includes its last day, and may be open at either end', () => {
  expect(periodOf('2026-03-01', '2026-03-01')).toEqual({
    from: Date.UTC(2026, 2, 1),
    to: Date.UTC(2026, 2, 2),
    error: '',
  });
  expect(periodOf('', '2026-03-01')).toEqual({ to: Date.UTC(2026, 2, 2), error: '' });
  expect(periodOf('2026-03-02', '2026-03-01').error).toContain('must not be after');
  expect(periodOf('soon', '').error).toContain('not a date');
});
