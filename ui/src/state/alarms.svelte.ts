// What needs somebody's attention, as the site has it.

import type { AlarmDeed, AlarmRequest, Client } from '../api/client';
import { isMoreThan, summaryOf, worstByTag } from '../data/alarms';
import { ToldAlarms } from '../data/told-alarms';
import type { AlarmStatus, ListAlarmsResponse } from '../gen/labkeeper/v1/alarm_pb.js';
import type { LiveResponse } from '../gen/labkeeper/v1/live_pb.js';
import { Asked, type Timer } from './asked.svelte';
import { Deeds } from './deeds.svelte';
import type { Part } from './part';

/** How often it is looked whether the list is still the latest, in ms; a node that does not tell of alarms is asked for them as often. */
const EVERY_MS = 1_000;

/** The site's word for an acknowledgement of an occurrence that is not the present one. */
const STALE = 'LAB7102';

/** Something that is done about an alarm from here: under way, or refused with a reason. */
export interface Deed {
  trouble: string;
  /** Whether it was refused because the alarm is another by now. */
  hasChanged: boolean;
}

export class Alarms implements Part {
  /** The latest list; out of date while there is no leader. */
  readonly listed: Asked<ListAlarmsResponse>;
  /** The most urgent first. */
  readonly all = $derived.by(() => this.listed.answer?.alarms ?? []);
  readonly summary = $derived(summaryOf(this.all));
  /** With which alarm a tag is marked. */
  readonly byTag = $derived(worstByTag(this.all));
  /** By alarm. */
  deeds = $state.raw<ReadonlyMap<string, Deed>>(new Map());

  private readonly carried: Deeds;
  private readonly told = new ToldAlarms();
  /** The list as the leader's socket told it last; undefined if it has not, or something was done since. */
  private latest: ListAlarmsResponse | undefined;

  constructor(
    private readonly client: Client,
    timer: Timer,
    private readonly isLive: () => boolean,
  ) {
    this.listed = new Asked(this.source, timer, EVERY_MS);
    this.carried = new Deeds(timer);
  }

  start(): () => void {
    return this.listed.start();
  }

  begin(): void {
    this.told.begin();
    this.latest = undefined;
  }

  hear({ kind }: LiveResponse): void {
    if (kind.case === 'alarms') {
      this.latest = this.told.take(kind.value);
      if (this.latest) this.listed.start();
    } else if (kind.case === 'snapshot' && kind.value.first === 0 && this.listed.trouble) {
      // There is a leader again: what could not be had is asked for at once, as one of an earlier version does not tell it.
      this.listed.start();
    }
  }

  /** Says that this occurrence was seen, and no later one. Nothing is shown as seen before the site says so. */
  async acknowledge(seen: AlarmStatus, actor: string, comment = ''): Promise<boolean> {
    const { alarm, occurrence } = seen;
    const now = this.all.find((each) => each.alarm === alarm);
    if (now && isMoreThan(now, seen)) {
      this.setDeed(alarm, { trouble: 'It has changed since.', hasChanged: true });
      return false;
    }
    return this.act('acknowledge', alarm, { occurrence, actor, comment });
  }

  /** Does something about an alarm, one thing at a time; if the leader is lost meanwhile, at the next one. Answers whether the site did it. */
  async act<Name extends AlarmDeed>(deed: Name, alarm: string, request: AlarmRequest<Name>): Promise<boolean> {
    if (this.deeds.get(alarm)?.trouble === '') return false;
    this.setDeed(alarm, { trouble: '', hasChanged: false });
    const isDone = await this.carried.carry(alarm, (id) => this.client.doAboutAlarm(deed, { ...request, alarm, id }));
    const refusal = this.carried.all.get(alarm)?.trouble;
    this.setDeed(alarm, refusal && { trouble: refusal.message, hasChanged: refusal.code === STALE });
    // Of many at once, the last asks what has become of all: the socket may tell a little later.
    if (![...this.deeds.values()].some(({ trouble }) => trouble === '')) {
      this.latest = undefined;
      this.listed.start();
    }
    return isDone;
  }

  /** The one place that says where alarms come from. */
  private source = async (): Promise<ListAlarmsResponse> => {
    if (!this.isLive()) throw new Error('there is no leader');
    return this.latest ?? this.client.listAlarms();
  };

  private setDeed(alarm: string, deed: Deed | undefined): void {
    const deeds = new Map(this.deeds);
    if (deed) deeds.set(alarm, deed);
    else deeds.delete(alarm);
    this.deeds = deeds;
  }
}
