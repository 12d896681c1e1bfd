import { create } from '@bufbuild/protobuf';
import { describe, expect, it } from 'vitest';
import { AuditEntrySchema, ListAuditResponseSchema } from '../../gen/labkeeper/v1/audit_pb.js';
import { toCsv, toJsonl } from './export';
import { filterOf, parse, print } from './filter';
import { olderPageStart, EMPTY, nextEntryNumber, withNewer, withOlder } from './loaded';

const AT = Date.UTC(2026, 10, 22, 16, 24, 5);
const hash = (number: number) => new Uint8Array(32).fill(number);
const entry = (number: number, more: object = {}) =>
  create(AuditEntrySchema, {
    number: BigInt(number),
    timeUnixNs: BigInt(AT) * 1_000_000n,
    hash: hash(number),
    ...more,
  });

/** Builds a response with the entries `from` to `to`. */
function response(from: number, to: number, last = 9) {
  const entries = Array.from({ length: Math.max(0, to - from + 1) }, (_, i) => entry(from + i));
  return create(ListAuditResponseSchema, {
    entries,
    hashBefore: hash(from - 1),
    lastNumber: BigInt(last),
  });
}
const numbers = ({ entries }: typeof EMPTY) => entries.map(({ number }) => Number(number));

describe('the loaded entries', () => {
  const newest = withNewer(EMPTY, response(7, 9));

  it('start with the newest and continue without a gap', () => {
    expect([nextEntryNumber(EMPTY), nextEntryNumber(newest)]).toEqual([0n, 10n]);
    expect(numbers(withNewer(newest, response(10, 11)))).toEqual([7, 8, 9, 10, 11]);
    expect(withNewer(newest, response(10, 9))).toBe(newest);
    expect(numbers(withNewer(newest, response(30, 31)))).toEqual([30, 31]);
  });

  it('may have gaps for a restricted reader, and page back past ranges without visible entries', () => {
    const part = (from: number, to: number) => ({ ...response(from, to, 40), partial: true });
    const restricted = withNewer(withNewer(EMPTY, part(20, 20)), part(30, 30));
    const further = withOlder(restricted, olderPageStart(restricted, 10), part(20, 20));
    expect([numbers(further), further.isComplete, olderPageStart(further, 10)]).toEqual([
      [20, 30],
      false,
      1n,
    ]);
    expect(numbers(withOlder(further, 1n, part(3, 3)))).toEqual([3, 20, 30]);
    expect(withNewer(restricted, response(31, 32))).toBe(EMPTY);
  });

  it('reach into the archive for a restricted reader, and continue after a long search', () => {
    const part = { ...response(20, 20, 900_000), partial: true, expectedFrom: 1n };
    const restricted = withNewer(EMPTY, part);
    expect(withOlder(restricted, 10n, part).isComplete).toBe(false);
    expect(
      nextEntryNumber(withNewer(restricted, { ...part, entries: [], nextFrom: 100_001n })),
    ).toBe(100_001n);
  });

  it('page back to the oldest retained entry, and are then complete', () => {
    expect([olderPageStart(newest, 3), olderPageStart(newest, 100)]).toEqual([4n, 1n]);
    const more = withOlder(newest, 4n, response(4, 8));
    expect([numbers(more), more.isComplete, more.hashBefore]).toEqual([
      [4, 5, 6, 7, 8, 9],
      false,
      hash(3),
    ]);
    expect(withOlder(newest, 1n, response(1, 8)).isComplete).toBe(true);
    expect(withOlder(newest, 2n, response(5, 8)).isComplete, 'older entries have expired').toBe(
      true,
    );
    expect(withNewer(EMPTY, response(1, 0, 0)).isComplete).toBe(true);
  });

  it('ignore a page that would leave a gap', () => {
    expect(numbers(withOlder(withNewer(EMPTY, response(30, 31)), 4n, response(4, 8)))).toEqual([
      30, 31,
    ]);
  });
});

describe('the filter', () => {
  const entries = [
    entry(1, { actor: 'ann', action: 'setpoint', target: 'cryo/chiller-1/flow' }),
    entry(2, {
      actor: 'run 42',
      action: 'setpoint',
      target: 'cryo/chiller-1/flow',
      detail: '99 is outside',
      refused: 'LAB3005',
    }),
    entry(3, {
      actor: 'ann',
      action: 'alarm',
      target: 'gas/low',
      reason: 'Bottle ordered',
      timeUnixNs: BigInt(AT + 60_000) * 1_000_000n,
    }),
  ];
  const matches = (text: string, sinceMs = 0) =>
    entries.filter(filterOf(parse(text), sinceMs)).map(({ number }) => Number(number));

  it('matches every word, by user, action, target and time', () => {
    expect([
      matches(''),
      matches('by:ann'),
      matches('by:"run 42"'),
      matches('action:alarm'),
    ]).toEqual([[1, 2, 3], [1, 3], [2], [3]]);
    expect([
      matches('CRYO'),
      matches('bottle'),
      matches('lab3005'),
      matches('is:refused'),
      matches('by:ann cryo'),
    ]).toEqual([[1, 2], [3], [2], [2], [1]]);
    expect([matches('', AT + 1_000), matches('by:an')]).toEqual([[3], []]);
  });

  it('round-trips through parsing and printing', () => {
    for (const text of ['', 'cryo flow', 'by:ann action:setpoint is:refused cryo', 'by:"run 42"'])
      expect(print(parse(text))).toBe(text);
  });
});

describe('an export', () => {
  const rows = [
    {
      entry: entry(2, {
        logIndex: 7n,
        actor: 'ann',
        detail: 'said "no", twice',
        refused: 'LAB3005',
      }),
      hashBefore: hash(1),
    },
  ];

  it('has the same keys as the CLI’s export, each entry with the hash before it', () => {
    const line = JSON.parse(toJsonl(rows)) as Record<string, unknown>;
    expect(Object.keys(line).join()).toBe(
      'number,log_index,time,by,action,target,detail,before,after,reason,command_id,refused,hash_before,hash',
    );
    expect(line).toMatchObject({
      number: 2,
      time: '2026-11-22T16:24:05Z',
      command_id: null,
      hash_before: '01'.repeat(32),
    });
  });

  it('as CSV quotes commas and quotation marks', () => {
    const [names, values] = toCsv(rows).split('\n');
    expect(names).toMatch(/^number,log_index,time,by/);
    expect(values).toContain('2,7,2026-11-22T16:24:05Z,ann,,,"said ""no"", twice",');
    expect(toCsv([])).toBe('');
  });
});

it('an export includes credentials where present, and CSV then has the columns in every row', () => {
  const rows = [entry(1), entry(2, { proof: 'password', from: '::1' })].map((entry) => ({
    entry,
    hashBefore: hash(0),
  }));
  expect(toJsonl(rows).match(/"(proof|from)":"[^"]*"/g)).toEqual([
    '"proof":"password"',
    '"from":"::1"',
  ]);
  expect(toCsv(rows).match(/,[^,\n]*,[^,\n]*$/gm)).toEqual([',proof,from', ',,', ',password,::1']);
});

it('escapes formulas in CSV as the command line does', () => {
  const texts = {
    actor: '=1+1',
    target: '@cell',
    detail: '-5 -> -6.5 A',
    before: '-5',
    after: '-6.5',
    reason: "'quoted",
    from: '+1',
  };
  const csv = toCsv([{ entry: entry(1, texts), hashBefore: hash(0) }]);
  expect(csv).toContain(",'=1+1,,'@cell,'-5 -> -6.5 A,-5,-6.5,''quoted,");
  expect(csv).toMatch(/,'\+1\n$/);
});
