// The site as a whole: the link to it, what its cluster says of itself, and what time it is there.

import type { Browser } from '../browser';
import { type Known, knownOf } from '../data/known';
import type { GetClusterStatusResponse } from '../gen/labkeeper/v1/cluster_pb.js';
import type { LiveResponse } from '../gen/labkeeper/v1/live_pb.js';
import type { LinkView, Switch } from '../live/link-view';
import { withMajority } from '../live/majority';
import { Pace } from '../live/pace';
import { ServerClock } from '../live/server-clock';
import type { Sockets } from '../live/sockets';
import type { Part } from './part';

/** How long what the cluster says of itself is good for, in ms: it says so every second, and every two seconds without a leader. */
const TOLD_MS = 5_000;
/** Losses of the link that are remembered: a screen of them. */
const SWITCHES_MAX = 20;

export class Site implements Part {
  link = $state.raw<LinkView>() as LinkView;
  cluster = $state.raw<GetClusterStatusResponse>();
  /** What each node said last of itself, by name. */
  known = $state.raw<ReadonlyMap<string, Known>>(new Map());
  /** UTC at the site in ms, twice a second. */
  ms = $state.raw(0);
  /** The version of the leader, and that of the first one that this page had. */
  version = $state.raw('');
  firstVersion = '';
  /** How many times a second the page is told of its tags, if its link is too slow for them. */
  slowHz = $state.raw<number>();

  /** When this page was without a leader, newest first; `lostMs` is UTC at the site. */
  switches = $state.raw<readonly (Switch & { lostMs: number })[]>([]);

  /** When that was heard: UTC at the site, ms. */
  private clusterMs = $state.raw(0);
  /** Whether it is new enough to be believed about who lives and who drives. */
  readonly isTold = $derived.by(() => this.ms - this.clusterMs < TOLD_MS);

  private readonly clock = new ServerClock();
  private readonly pace = new Pace();

  constructor(
    private readonly browser: Browser,
    private readonly sockets: Sockets,
    /** Whether tags come as often as any do, by the generation of their frames. */
    private readonly isClosest: (generation: number) => boolean,
  ) {
    this.link = sockets.view();
  }

  /** UTC at the site, ms. */
  now = (): number => this.clock.now(this.browser.localMs());

  /** Whether a leader that can decide sends data at this moment. */
  isLive = (): boolean => this.view().phase === 'live';

  begin(): void {
    this.clock.reset();
  }

  hear({ kind }: LiveResponse): void {
    const localMs = this.browser.localMs();
    if (kind.case === 'welcome') {
      this.version = kind.value.version;
      this.firstVersion ||= this.version;
    }
    if (kind.case === 'welcome' || kind.case === 'heartbeat') this.clock.hear(Number(kind.value.timeUnixMs), localMs);
    else if (kind.case === 'frame') {
      this.clock.hear(Number(kind.value.baseUnixMs), localMs);
      if (this.isClosest(kind.value.generation)) this.pace.hear(this.browser.now(), kind.value.ids.length, Number(kind.value.skipped));
    } else if (kind.case === 'cluster') this.load(kind.value);
  }

  /** Takes what a node says of the cluster. */
  load(cluster: GetClusterStatusResponse): void {
    this.cluster = cluster;
    this.clusterMs = this.now();
    this.known = knownOf(this.known, cluster.nodes, this.clusterMs);
  }

  /** Ages and the link's chip are brought up to date. */
  beat(): void {
    this.ms = this.now();
    this.show(this.view());
    this.slowHz = this.pace.slowHz(this.browser.now());
  }

  /** Shows at once what became of the link, but not the mere passing of time. */
  paint(): void {
    const view = this.view();
    if (changedInKind(view, this.link)) this.show(view);
  }

  private show(view: LinkView): void {
    const { switched } = view;
    if (switched && switched !== this.link.switched) {
      const lostMs = this.now() - (this.browser.now() - switched.at) - switched.outageMs;
      this.switches = [{ ...switched, lostMs }, ...this.switches].slice(0, SWITCHES_MAX);
    }
    this.link = view;
  }

  private view = (): LinkView => withMajority(this.sockets.view(), this.cluster, this.now());
}

/** Whether the view differs in more than the time that has passed. */
function changedInKind(a: LinkView, b: LinkView): boolean {
  return (['phase', 'node', 'via', 'url', 'term', 'reachable', 'known', 'originDown', 'switched'] as const).some(
    (key) => a[key] !== b[key],
  );
}
