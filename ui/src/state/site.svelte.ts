// Site-wide state: the connection, the cluster status and the site's time.

import type { Browser } from '../browser';
import { type LastStatus, updateLastStatus } from '../data/last-status';
import type { GetClusterStatusResponse } from '../gen/labkeeper/v1/cluster_pb.js';
import type { LiveResponse } from '../gen/labkeeper/v1/live_pb.js';
import { ELECTION_MS_MAX, type LinkView, type LeaderChange } from '../live/link-view';
import { withMajority } from '../live/majority';
import { Pace } from '../live/pace';
import { ServerClock } from '../live/server-clock';
import type { Sockets } from '../live/sockets';
import type { StatePart } from './part';
import { zone } from '../format/zone.svelte';

/**
 * How long a cluster status counts as fresh, in ms. It arrives every second, or every two seconds
 * without a leader.
 */
const FRESH_MS = 5_000;
/** Number of connection losses to keep. This many fill one screen. */
const SWITCHES_MAX = 20;

export class Site implements StatePart {
  link = $state.raw<LinkView>() as LinkView;
  cluster = $state.raw<GetClusterStatusResponse>();
  /** The last status of each node, by name. */
  known = $state.raw<ReadonlyMap<string, LastStatus>>(new Map());
  /** Site time (UTC, ms), updated twice a second. */
  ms = $state.raw(0);
  /** The leader's version, and the version of the first leader that this tab connected to. */
  version = $state.raw('');
  firstVersion = '';
  /** The rate of tag updates in Hz, if the link is too slow for the full rate. */
  slowHz = $state.raw<number>();

  /** The periods in which this tab had no leader, newest first. `lostMs` is site time (UTC). */
  switches = $state.raw<readonly (LeaderChange & { lostMs: number })[]>([]);

  /** When the cluster status arrived, in site time (UTC, ms). */
  private clusterMs = $state.raw(0);
  /**
   * Whether the cluster status is recent enough to show which nodes are alive and which own
   * segments.
   */
  readonly isFresh = $derived.by(() => this.ms - this.clusterMs < FRESH_MS);

  private readonly clock = new ServerClock();
  private readonly pace = new Pace();

  constructor(
    private readonly browser: Browser,
    private readonly sockets: Sockets,
    /** Checks whether frames of this generation belong to the fastest subscription. */
    private readonly isFastest: (generation: number) => boolean,
  ) {
    this.link = sockets.view();
  }

  /** UTC at the site, ms. */
  live = (): number => this.clock.now(this.browser.localMs());

  /** Whether a leader with a quorum is sending data. */
  isLive = (): boolean => this.view().phase === 'live';

  /** Checks whether there is a leader, or an election that the retries of a request can outlast. */
  canSend = (): boolean => {
    const { phase, sinceMs } = this.view();
    return phase === 'live' || sinceMs <= ELECTION_MS_MAX;
  };

  onStreamStart(): void {
    this.clock.reset();
  }

  handle({ kind }: LiveResponse): void {
    const localMs = this.browser.localMs();
    if (kind.case === 'welcome') {
      this.version = kind.value.version;
      this.firstVersion ||= this.version;
    }
    if (kind.case === 'welcome' || kind.case === 'heartbeat')
      this.clock.observe(Number(kind.value.timeUnixMs), localMs);
    else if (kind.case === 'frame') {
      this.clock.observe(Number(kind.value.baseUnixMs), localMs);
      if (this.isFastest(kind.value.generation))
        this.pace.record(this.browser.now(), kind.value.ids.length, Number(kind.value.skipped));
    } else if (kind.case === 'cluster') this.load(kind.value);
  }

  /** Stores a cluster status from any node. */
  load(cluster: GetClusterStatusResponse): void {
    this.cluster = cluster;
    zone.site = cluster.timezone;
    this.clusterMs = this.live();
    this.known = updateLastStatus(this.known, cluster.nodes, this.clusterMs);
  }

  /** Updates the time and the connection status. */
  tick(): void {
    this.ms = this.live();
    this.show(this.view());
    this.slowHz = this.pace.slowHz(this.browser.now());
  }

  /** Publishes a change of the connection state at once, unless only time has passed. */
  paint(): void {
    const view = this.view();
    if (hasStateChanged(view, this.link)) this.show(view);
  }

  private show(view: LinkView): void {
    const { switched } = view;
    if (switched && switched !== this.link.switched) {
      const lostMs = this.live() - (this.browser.now() - switched.at) - switched.outageMs;
      this.switches = [{ ...switched, lostMs }, ...this.switches].slice(0, SWITCHES_MAX);
    }
    this.link = view;
  }

  private view = (): LinkView => withMajority(this.sockets.view(), this.cluster, this.live());
}

/** Checks whether two views differ in more than elapsed time. */
function hasStateChanged(a: LinkView, b: LinkView): boolean {
  return (
    ['phase', 'node', 'via', 'url', 'term', 'reachable', 'known', 'originDown', 'switched'] as const
  ).some((key) => a[key] !== b[key]);
}
