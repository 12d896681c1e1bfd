// Who has proven his name at this tab, what he may, and until when.
//
//   locked --password, token, ticket, another tab--> in --logout, or the site says that it has ended--> locked
//
// An open site is never locked. A locked page says nothing to the nodes but `WhoAmI`: each refusal would stand in the audit. And one node's
// refusal locks nothing, as that node may lag: the site is asked, its leader first.

import { type Call, lackOf } from '../access/rights';
import { errorOf } from '../api/client';
import type { Door } from '../api/door';
import { Refusal } from '../api/nodes';
import type { Browser } from '../browser';
import type { WhoAmIResponse } from '../gen/labkeeper/v1/access_pb.js';
import type { LiveResponse } from '../gen/labkeeper/v1/live_pb.js';
import type { Site } from '../gen/labkeeper/v1/site_pb.js';
import { baseOf, routeOf } from '../view/route';
import type { Part } from './part';

/** How often the site is asked who this is, in ms: so late a changed grant is shown. It holds at once. */
const EVERY_MS = 5_000;
/** How often it is told that somebody is here, in ms: a sixth of the idle time, for twelve entries of the log an hour. */
const RENEW_MS = 300_000;
/** Under this name a wall keeps its token: nobody is there to type it after a power cut. */
const WALL = 'wall';

/** The rest of the page. */
export interface Around {
  door(): Pick<Door, 'whoAmI' | 'logIn' | 'logOut' | 'renew'>;
  site(): Site | undefined;
  /** The token is another, or the page was locked or unlocked. */
  onchange(): void;
}

export class Access implements Part {
  token = '';
  /** What the site said last; undefined if it has not, as one of version 0.1 never does. */
  me = $state.raw<WhoAmIResponse>();
  isLocked = $state.raw(false);
  /** Whether the site is open to a network. */
  isExposed = $state.raw(false);
  /** Whose the page is, also while it waits for him to log in again; undefined if nobody has come in, or he has logged out. */
  holder = $state.raw<string>();
  /** Why it is locked, if there is more to it than that nobody has logged in. */
  why = $state.raw('');

  /** The proven name; empty without one. */
  readonly name = $derived(this.me?.name ?? '');
  readonly isSession = $derived(this.me?.proof === 'password');
  /** Whether this is the remote view, which has values, alarms and a little of the cluster. */
  readonly isRemote = $derived(this.me?.remoteView === true);

  private askedAt = 0;
  private renewedAt = -Infinity;
  private isAsking = false;

  constructor(
    private readonly browser: Pick<Browser, 'tab' | 'now' | 'address' | 'recall' | 'keep'>,
    private readonly around: Around,
  ) {}

  /** Finds out who this is, before anything else is asked. */
  async enter(): Promise<void> {
    const { tab } = this.browser;
    const ticket = tab.takeTicket();
    this.token = tab.token() || (this.isWall && this.browser.recall(WALL)) || '';
    tab.listen(({ has, left }) => {
      if (left === this.token) this.leave();
      else if (has && !this.token) this.useToken(has).catch(() => {});
      else if (has === '' && this.name) tab.tell({ has: this.token });
    });
    if (ticket) await this.logIn({ ticket }, baseOf(this.browser.address())).catch(this.blame);
    await this.check();
    if (!this.token) tab.tell({ has: '' });
    if (!this.isLocked) this.holder ??= '';
  }

  /** Throws what the site has against it. */
  async logIn(...proof: Parameters<Door['logIn']>): Promise<void> {
    const { token, you } = await this.around.door().logIn(...proof);
    this.renewedAt = this.browser.now();
    this.take(token, you);
    this.browser.tab.tell({ has: token });
  }

  /** Throws what the site has against it. */
  async useToken(token: string): Promise<void> {
    const me = await this.around.door().whoAmI(token);
    this.take(token, me);
    if (this.isWall && !this.isSession && me.grants.every((grant) => grant.startsWith('view'))) this.browser.keep(WALL, token);
  }

  /** In all tabs. A session ends; a program's token is only forgotten: it may be in use elsewhere. */
  async logOut(): Promise<void> {
    const { token, isSession } = this;
    this.leave();
    this.browser.tab.tell({ left: token });
    if (!isSession) return;
    await this.around
      .door()
      .logOut(token)
      .catch(() => (this.why = 'No node has confirmed the logout. Unused, the session ends within 30 minutes.'));
  }

  /** Somebody has touched the page. */
  touch = (): void => {
    if (this.isSession && this.browser.now() - this.renewedAt >= RENEW_MS) void this.renew();
  };

  renew = async (): Promise<void> => {
    this.renewedAt = this.browser.now();
    await this.around
      .door()
      .renew()
      .then(this.check, () => (this.renewedAt = -Infinity));
  };

  /** A node wants a proof that it was not given. */
  doubt = (): void => {
    if (!this.token) this.take('', this.me, true);
    void this.check();
  };

  beat(): void {
    if ((this.token || this.isLocked) && this.browser.now() - this.askedAt >= EVERY_MS) void this.check();
  }

  hear({ kind }: LiveResponse): void {
    if (kind.case === 'welcome') this.isExposed = kind.value.exposed;
  }

  /** Why he may not; undefined if he may. An open site lets anybody do anything to the lab. */
  lacks(call: Call, on: string | readonly string[] = []): string | undefined {
    return this.me?.closed ? lackOf(this.me.grants, call, [on].flat(), this.around.site()) : undefined;
  }

  private get isWall(): boolean {
    return routeOf(this.browser.address()).kiosk !== '';
  }

  private check = async (): Promise<void> => {
    if (this.isAsking) return;
    const { token } = this;
    [this.isAsking, this.askedAt] = [true, this.browser.now()];
    try {
      const me = await this.around.door().whoAmI(token);
      if (token === this.token) this.take(token, me);
    } catch (error) {
      // Where no node answers, all stays as it is.
      if (token === this.token && error instanceof Refusal && [401, 403].includes(error.status)) {
        this.forget();
        this.blame(error);
        if (token) this.askedAt = -Infinity;
      }
    }
    this.isAsking = false;
  };

  private blame = (error: unknown): void => {
    const { message, remedy } = errorOf(error);
    // What to do about a proof that has ended is the form below these words.
    this.why = error instanceof Refusal && error.status === 401 ? message : `${message} ${remedy}`;
  };

  private leave(): void {
    this.forget();
    if (this.isLocked) this.holder = undefined;
  }

  private forget(): void {
    if (this.browser.recall(WALL) === this.token) this.browser.keep(WALL, '');
    this.take('', this.me && { ...this.me, name: '', proof: '', grants: [], endsUnixMs: 0n });
  }

  private take(token: string, me: WhoAmIResponse | undefined, isLocked = !me || (me.closed && !me.name)): void {
    const changes = token !== this.token || isLocked !== this.isLocked;
    [this.token, this.me, this.isLocked] = [token, me, isLocked];
    if (!isLocked) [this.holder, this.why] = [this.name, ''];
    if (!changes) return;
    this.browser.tab.keep(token);
    this.around.onchange();
  }
}
