import { create } from '@bufbuild/protobuf';
import { describe, expect, it } from 'vitest';
import { startOfDay } from '../../format/time';
import { AlarmJournalEntrySchema, AlarmStatusSchema } from '../../gen/labkeeper/v1/alarm_pb.js';
import { TakeoverStatusSchema } from '../../gen/labkeeper/v1/cluster_pb.js';
import { CommandSchema, CommandState } from '../../gen/labkeeper/v1/command_pb.js';
import { SiteSchema } from '../../gen/labkeeper/v1/site_pb.js';
import { tagOptions, searchTagOptions, suggested } from './tag-options';
import { countsByBucket } from './day';
import { isolate, lanesOf, withChange, withIsolated } from './lanes';
import { formatTraces, parseTraces } from './settings';
import {
  marksForTags,
  commandMarks,
  mergeOverlapping,
  journalCompleteSince,
  alarmMarks,
  takeoverMarks,
  marksInSpan,
} from './marks';

describe('lanes', () => {
  const placeable = (subject: string) =>
    parseTraces(subject).map((settings) => ({ settings, kind: settings.tag.slice(0, 1) }));
  const layOut = (subject: string, isSeparate = false) =>
    lanesOf(placeable(subject), isSeparate).map((lane) =>
      lane.map(({ settings }) => settings.tag).join(' '),
    );

  it('are one for each tag, or one for each unit', () => {
    expect(layOut('K0,K1,A2', true)).toEqual(['K0', 'K1', 'A2']);
    expect(layOut('K0,A1,K2,V3,K4')).toEqual(['K0 K2 K4', 'A1', 'V3']);
    expect(layOut('K0,A1,V2,W3,m4,K5')).toEqual(['K0 K5', 'A1', 'V2', 'W3', 'm4']);
  });

  it('follow the chosen lanes and sides', () => {
    expect(layOut('K0:lane7,A1:lane2,V2:lane7:right,A3')).toEqual(['A1 A3', 'K0 V2']);
    expect(layOut('K0,A1:right,V2:right', true)).toEqual(['K0 A1', 'V2']);
  });

  it('stay in place when one trace moves, and share the settings of an axis', () => {
    const moved = withChange(lanesOf(placeable('K0,A1,V2'), true), {
      tag: 'K0',
      lane: 3,
      isLog: true,
    });
    expect(formatTraces(moved)).toBe('K0:lane3:log,A1:lane2,V2:lane3:log');
  });

  it('keep the isolated traces in the URL', () => {
    const isolated = withIsolated(parseTraces('a,b,c'), 'b', false);
    expect([isolated, withIsolated(isolated, 'b', false)].map(formatTraces)).toEqual([
      'a:hidden,b,c:hidden',
      'a,b,c',
    ]);
  });

  it('isolate a trace on a click, and toggle it with Ctrl', () => {
    expect(isolate([], 'a', false)).toEqual(['a']);
    expect(isolate(['a'], 'b', false)).toEqual(['b']);
    expect(isolate(['a'], 'b', true)).toEqual(['a', 'b']);
    expect(isolate(['a', 'b'], 'a', true)).toEqual(['b']);
    expect(isolate(['a'], 'a', false)).toEqual([]);
  });
});

describe('marks', () => {
  const at = (ms: number) => BigInt(ms) * 1_000_000n;
  const FLOW = 'cryo/chiller-1/flow';
  const entry = (more: object) =>
    create(AlarmJournalEntrySchema, {
      alarm: `${FLOW}/low`,
      priority: 'high',
      transition: 'RAISED',
      ...more,
    });

  it('include each alarm once, from the journal and the list', () => {
    const journal = [
      entry({ number: 9n, occurrence: 2n, timeUnixNs: at(500) }),
      entry({ number: 8n, occurrence: 1n, timeUnixNs: at(300), transition: 'CLEARED' }),
      entry({ number: 7n, occurrence: 1n, timeUnixNs: at(100) }),
    ];
    const status = { alarm: `${FLOW}/low`, priority: 'high' };
    const listed = [2n, 3n].map((occurrence) =>
      create(AlarmStatusSchema, {
        ...status,
        occurrence,
        raisedUnixNs: at(Number(occurrence) * 250),
      }),
    );
    const raised = alarmMarks(journal, listed);
    expect(raised.map(({ from, text }) => [from, text])).toEqual(
      [500, 100, 750].map((time) => [time, 'Flow is low, chiller-1']),
    );
    expect([
      marksForTags(raised, [FLOW]).length,
      marksForTags(raised, ['cryo/chiller-1/flow_2']),
    ]).toEqual([3, []]);
    expect(marksInSpan(raised, { from: 200, to: 600 }).map(({ from }) => from)).toEqual([500]);
    expect([
      journalCompleteSince(journal),
      journalCompleteSince([entry({ number: 1n, timeUnixNs: at(100) })]),
    ]).toEqual([100, 0]);
  });

  it('include accepted commands and takeovers', () => {
    const command = (id: string, revision: bigint) =>
      create(CommandSchema, {
        ...{
          id,
          revision,
          tag: FLOW,
          actor: 'ben',
          value: { kind: { case: 'number', value: 4.2 } },
        },
        steps: [{ timeUnixNs: at(5) }],
      });
    const commands = [
      command('x', 2n),
      command('x', 2n),
      { ...command('refused', 0n), state: CommandState.REJECTED },
    ];
    expect(commandMarks(commands, [FLOW], () => 'degC')).toMatchObject([
      { id: 'x', from: 5, text: 'ben: 4.2 °C' },
    ]);
    const takeover = create(TakeoverStatusSchema, {
      segment: 'cryo',
      from: 'n1',
      to: 'n2',
      beganUnixMs: 100n,
      enabledMs: 800n,
    });
    expect(takeoverMarks([takeover], [FLOW], 5_000)).toMatchObject([
      { from: 100, to: 900, text: 'n1 → n2, 0.8 s' },
    ]);
    expect(takeoverMarks([takeover], ['cryogen/a/b'], 5_000)).toEqual([]);
    const lost = create(TakeoverStatusSchema, {
      segment: 'cryo',
      from: 'n1',
      to: 'n3',
      epoch: 1n,
      beganUnixMs: 100n,
    });
    const next = create(TakeoverStatusSchema, {
      segment: 'cryo',
      from: 'n3',
      to: 'n2',
      epoch: 2n,
      beganUnixMs: 700n,
    });
    expect(takeoverMarks([next, lost], [FLOW], 5_000)).toMatchObject([
      { from: 700, to: 5_000, text: 'n3 → n2, in progress' },
      { from: 100, to: 700, text: 'n1 → n3, not finished' },
    ]);
  });

  it('are counted for each ten minutes of a day', () => {
    const day = startOfDay(Date.parse('2026-12-17T16:24:07Z'));
    const times = ['00:05', '00:09', '00:10', '23:59'].map((clock) =>
      Date.parse(`2026-12-17T${clock}:00Z`),
    );
    // prettier-ignore
    expect([...countsByBucket([...times, day - 1], day)]).toEqual([[0, 2], [1, 1], [143, 1]]);
  });
});

describe('the choice of tags', () => {
  const tags = {
    outlet: { description: 'Water leaving it', type: 'f32', unit: 'degC' },
    flow: { type: 'f32', display: { title: 'Throughput' }, alarms: [{ name: 'low' }] },
    says: { type: 'string(12)' },
  };
  const site = create(SiteSchema, {
    devices: { 'chiller-1': { segment: 'cryo', description: 'Chiller of the compressors', tags } },
  });
  const choices = tagOptions(site);
  const names = (text: string) =>
    searchTagOptions(choices, site, text).map(({ tag }) => tag.split('/')[2]);

  it('is searched by tag name, tag description and device description', () => {
    expect([names('water'), names('compressors flow'), names('says'), names('')]).toEqual([
      ['outlet'],
      ['flow'],
      [],
      ['flow', 'outlet'],
    ]);
  });

  it('is searched by title', () => {
    expect(names('throughput')).toEqual(['flow']);
  });

  it('suggests tags with alarms first', () => {
    expect(suggested(site, [])[0]).toEqual(['cryo/chiller-1/flow']);
    const alarm = create(AlarmStatusSchema, { alarm: 'cryo/chiller-1/outlet/high', active: true });
    expect(suggested(site, [alarm])).toEqual([['cryo/chiller-1/outlet'], ['cryo/chiller-1/flow']]);
  });

  it('is parsed from a URL without duplicates', () => {
    expect(parseTraces('a/b/c,,a/b/c,cryo/**,d/e/f')).toEqual([{ tag: 'a/b/c' }, { tag: 'd/e/f' }]);
  });
});

it('overlapping commands are merged into one marker with a count', () => {
  const marks = [5_000, 0, 400, 999].map((at) => ({
    id: `${at}`,
    kind: 'command' as const,
    text: `at ${at}`,
    from: at,
    to: at,
  }));
  expect(mergeOverlapping(marks, 60_000).map(({ text }) => text)).toEqual([
    'at 0, and 2 more',
    'at 5000',
  ]);
});
