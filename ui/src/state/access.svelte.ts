// The authentication state of this tab: the user, their permissions and the session's expiry.
//
//   locked --password, provider, token, ticket, another tab--> logged in --logout, or the site
//   reports that the session ended--> locked
//
// A site without authentication never locks the UI. While locked, the UI sends only `WhoAmI`,
// because every denied request would be audited. A denial from one node does not lock the UI, since
// that node may lag. The UI checks with the site first, starting with the leader.

import { readReply } from '../access/oidc';
import { type Call, denialReason } from '../access/permissions';
import { describeError } from '../api/client';
import type { AuthApi } from '../api/auth';
import { Refusal } from '../api/nodes';
import type { Browser } from '../browser';
import type { LoginResponse, WhoAmIResponse } from '../gen/labkeeper/v1/access_pb.js';
import type { LiveResponse } from '../gen/labkeeper/v1/live_pb.js';
import type { Site } from '../gen/labkeeper/v1/site_pb.js';
import { baseOf, routeOf } from '../view/route';
import type { StatePart } from './part';

/**
 * Interval of `WhoAmI` requests, in ms. A changed grant is displayed this late, but enforced at
 * once.
 */
const CHECK_INTERVAL_MS = 5_000;
/**
 * Minimum interval between session renewals, in ms. It is a sixth of the idle timeout, and causes
 * at most twelve log entries an hour.
 */
const RENEW_MS = 300_000;
/** Storage key for a kiosk's token. A wall display must log in unattended after a power cut. */
const KIOSK_TOKEN_KEY = 'wall';

/** Access to the rest of the UI's state. */
export interface AccessDeps {
  auth(): Pick<
    AuthApi,
    'whoAmI' | 'logIn' | 'logOut' | 'renew' | 'startOidcLogin' | 'finishOidcLogin'
  >;
  site(): Site | undefined;
  /** Called when the token changes, or the UI is locked or unlocked. */
  onchange(): void;
}

export class Access implements StatePart {
  token = '';
  /** The latest `WhoAmI` response. Undefined before the first, and always with version 0.1. */
  me = $state.raw<WhoAmIResponse>();
  isLocked = $state.raw(false);
  /** Whether the site is reachable from a network without authentication. */
  isExposed = $state.raw(false);
  /**
   * The user that the UI's state belongs to, even while waiting for them to log in again. Undefined
   * before login and after logout.
   */
  user = $state.raw<string>();
  /** Why the UI is locked, if there is a reason other than not having logged in. */
  lockReason = $state.raw('');
  /**
   * Why the last login through the OpenID Connect provider has failed. It is shown even if an
   * earlier session still works.
   */
  oidcError = $state.raw('');

  /** The authenticated user name, or an empty string. */
  readonly name = $derived(this.me?.name ?? '');
  readonly isSession = $derived(this.me?.proof === 'password' || this.me?.proof === 'oidc');
  /**
   * Whether this is the remote view, which has only values, alarms and part of the cluster status.
   */
  readonly isRemote = $derived(this.me?.remoteView === true);

  private checkedAt = 0;
  private renewedAt = -Infinity;
  private isChecking = false;

  constructor(
    private readonly browser: Pick<Browser, 'tab' | 'now' | 'address' | 'load' | 'save'>,
    private readonly deps: AccessDeps,
  ) {}

  /** Determines the user. Must finish before any other request. */
  async init(): Promise<void> {
    const { tab } = this.browser;
    const base = baseOf(this.browser.address());
    const [ticket, returned] = [tab.takeTicket(), tab.takeLogin()];
    this.token = tab.token() || (this.isKiosk && this.browser.load(KIOSK_TOKEN_KEY)) || '';
    tab.listen(({ has, left }) => {
      if (left === this.token) this.leave();
      else if (has && !this.token) this.useToken(has).catch(() => {});
      else if (has === '' && this.name) tab.broadcast({ has: this.token });
    });
    if (ticket) await this.logIn({ ticket }, base).catch(this.showError);
    try {
      if (returned)
        this.beginSession(
          await this.deps.auth().finishOidcLogin(base, readReply(returned.query, returned.pending)),
        );
    } catch (error) {
      this.showOidcError(error);
    }
    await this.check();
    if (!this.token) tab.broadcast({ has: '' });
    if (!this.isLocked) this.user ??= '';
  }

  /** Logs in. Throws if the site rejects the credential. */
  async logIn(...credential: Parameters<AuthApi['logIn']>): Promise<void> {
    this.beginSession(await this.deps.auth().logIn(...credential));
  }

  /**
   * Leaves for the provider's login page. `init` finishes the login when the tab returns. `base` is
   * the address of this web UI.
   */
  async startOidcLogin(base: string): Promise<void> {
    this.oidcError = '';
    const started = await this.deps.auth().startOidcLogin(base).catch(this.showOidcError);
    if (!started) return;
    this.browser.tab.keepLogin({ secret: started.secret, address: this.browser.address() });
    this.browser.tab.go(started.url);
  }

  /**
   * Leaves for the provider's logout page. While the previous user of a shared computer has a
   * session there, some providers offer only that account.
   */
  async logOutOfProvider(base: string): Promise<void> {
    this.oidcError = '';
    const started = await this.deps.auth().startOidcLogin(base).catch(this.showOidcError);
    if (!started) return;

    if (started.logoutUrl) this.browser.tab.go(started.logoutUrl);
    else this.oidcError = 'The provider names no logout page. Log out on its own website.';
  }

  /** Authenticates with a token. Throws if the site rejects it. */
  async useToken(token: string): Promise<void> {
    const me = await this.deps.auth().whoAmI(token);
    this.update(token, me);
    if (this.isKiosk && !this.isSession && me.grants.every((grant) => grant.startsWith('view')))
      this.browser.save(KIOSK_TOKEN_KEY, token);
  }

  /**
   * Logs out in all tabs. A session is ended. An API token is only forgotten, because it may be in
   * use elsewhere.
   */
  async logOut(): Promise<void> {
    const { token, isSession } = this;
    this.leave();
    this.browser.tab.broadcast({ left: token });
    if (!isSession) return;
    await this.deps
      .auth()
      .logOut(token)
      .catch(
        () =>
          (this.lockReason =
            'No node has confirmed the logout. The session expires after 30 minutes without use.'),
      );
  }

  /** Records user activity, which keeps the session alive. */
  touch = (): void => {
    if (this.isSession && this.browser.now() - this.renewedAt >= RENEW_MS) void this.renew();
  };

  renew = async (): Promise<void> => {
    this.renewedAt = this.browser.now();
    await this.deps
      .auth()
      .renew()
      .then(this.check, () => (this.renewedAt = -Infinity));
  };

  /** Handles a 401 response from a node. */
  onUnauthorized = (): void => {
    if (!this.token) this.update('', this.me, true);
    void this.check();
  };

  tick(): void {
    if ((this.token || this.isLocked) && this.browser.now() - this.checkedAt >= CHECK_INTERVAL_MS)
      void this.check();
  }

  handle({ kind }: LiveResponse): void {
    if (kind.case === 'welcome') this.isExposed = kind.value.exposed;
  }

  /**
   * Returns why the user may not make this call, or undefined if they may. A site without
   * authentication allows everything.
   */
  denial(call: Call, on: string | readonly string[] = []): string | undefined {
    return this.me?.closed
      ? denialReason(this.me.grants, call, [on].flat(), this.deps.site())
      : undefined;
  }

  private get isKiosk(): boolean {
    return routeOf(this.browser.address()).kiosk !== '';
  }

  private check = async (): Promise<void> => {
    if (this.isChecking) return;
    const { token } = this;
    [this.isChecking, this.checkedAt] = [true, this.browser.now()];
    try {
      const me = await this.deps.auth().whoAmI(token);
      if (token === this.token) this.update(token, me);
    } catch (error) {
      // If no node responds, the state stays as it is.
      if (token === this.token && error instanceof Refusal && [401, 403].includes(error.status)) {
        this.forget();
        this.showError(error);
        if (token) this.checkedAt = -Infinity;
      }
    }
    this.isChecking = false;
  };

  private showError = (error: unknown): void => {
    const { message, remedy } = describeError(error);
    // An expired credential needs no remedy, because the login form is shown below the message.
    this.lockReason =
      error instanceof Refusal && error.status === 401 ? message : `${message} ${remedy}`;
  };

  private showOidcError = (error: unknown): void => {
    const { code, message, remedy } = describeError(error);
    this.oidcError = error instanceof Refusal ? `${code} ${message}\n${remedy}` : message;
  };

  private beginSession({ token, you }: LoginResponse): void {
    this.renewedAt = this.browser.now();
    this.update(token, you);
    this.browser.tab.broadcast({ has: token });
  }

  private leave(): void {
    this.forget();
    if (this.isLocked) this.user = undefined;
  }

  private forget(): void {
    if (this.browser.load(KIOSK_TOKEN_KEY) === this.token) this.browser.save(KIOSK_TOKEN_KEY, '');
    this.update('', this.me && { ...this.me, name: '', proof: '', grants: [], endsUnixMs: 0n });
  }

  private update(
    token: string,
    me: WhoAmIResponse | undefined,
    isLocked = !me || (me.closed && !me.name),
  ): void {
    const hasChanged = token !== this.token || isLocked !== this.isLocked;
    [this.token, this.me, this.isLocked] = [token, me, isLocked];
    if (!isLocked) [this.user, this.lockReason] = [this.name, ''];
    if (!hasChanged) return;
    this.browser.tab.saveToken(token);
    this.deps.onchange();
  }
}
