// API calls for logins, users and tokens.

import type { DescMessage, MessageInitShape } from '@bufbuild/protobuf';
import { REDIRECT_PAGE } from '../access/oidc';
import { COMMIT_MS_MAX } from '../command/flow';
import * as pb from '../gen/labkeeper/v1/access_pb.js';
import * as oidc from '../gen/labkeeper/v1/oidc_pb.js';
import type { Client } from './client';
import type { Call } from './nodes';

/**
 * Timeout for a login, in ms. Up to sixteen password hashes may be queued before it, and then it
 * must be committed.
 */
const LOGIN_MS_MAX = 10_000;
/**
 * Timeout for a login through the provider, in ms: four requests of 5 s to the provider, and the
 * commit.
 */
const OIDC_MS_MAX = 30_000;

export class AuthApi {
  constructor(private readonly client: Client) {}

  whoAmI = (token: string) =>
    this.client.call(pb.WhoAmIResponseSchema, { method: 'GET', path: 'api/v1/access/me', token });
  /** A ticket is valid only at the node that issued it. */
  logIn = (body: { name: string; password: string } | { ticket: string }, at?: string) =>
    this.post(pb.LoginResponseSchema, 'login', {
      body,
      token: '',
      waitMs: LOGIN_MS_MAX,
      ...(at && { at }),
    });
  logOut = (token: string) => this.post(pb.AccessDeedResponseSchema, 'logout', { token });
  renew = () => this.post(pb.WhoAmIResponseSchema, 'renew', {});
  issueTicket = (at: string) => this.post(pb.IssueTicketResponseSchema, 'ticket', { at });
  /** `base` is the address of this web UI. The provider sends the browser back there. */
  startOidcLogin = (base: string) =>
    this.post(oidc.StartOidcLoginResponseSchema, 'oidc/start', this.oidcCall(base, {}));
  finishOidcLogin = (base: string, reply: { secret: string; code: string; state: string }) =>
    this.post(pb.LoginResponseSchema, 'oidc/finish', this.oidcCall(base, reply));
  approveLogin = this.operation('access/approve', oidc.ApproveBrowserLoginRequestSchema);

  listGroups = async () =>
    (await this.client.get(oidc.GetOidcResponseSchema, 'api/v1/oidc')).groups;
  setGroup = this.operation('oidc/group', oidc.SetOidcGroupRequestSchema);

  /** Returns the users who have changed a target of the audit log since a time (UTC, ms). */
  authorsOf = async (action: string, target: string, sinceMs: number) => {
    const filter = { actions: [action], targets: [target], since: Math.floor(sinceMs) };
    const { entries } = await this.client.listAudit(0n, 0, filter);
    return [...new Set(entries.map(({ actor }) => actor))];
  };

  listUsers = async () =>
    (await this.client.get(pb.ListPeopleResponseSchema, 'api/v1/people')).people;
  addUser = this.operation('people', pb.AddPersonRequestSchema, LOGIN_MS_MAX);
  changeUser = this.operation('people/change', pb.ChangePersonRequestSchema);
  removeUser = this.operation('people/remove', pb.RemovePersonRequestSchema);
  /** The node hashes the old password and the new one. */
  setPassword = this.operation('people/password', pb.SetPasswordRequestSchema, 2 * LOGIN_MS_MAX);

  listTokens = async () =>
    (await this.client.get(pb.ListTokensResponseSchema, 'api/v1/tokens')).tokens;
  revokeToken = this.operation('tokens/revoke', pb.RevokeTokenRequestSchema);
  /** The request has no id, so it is not retried. */
  createToken = (request: MessageInitShape<typeof pb.CreateTokenRequestSchema>) =>
    this.client.post(
      pb.CreateTokenRequestSchema,
      pb.CreateTokenResponseSchema,
      'api/v1/tokens',
      request,
      { noRetry: true },
    );

  private oidcCall(base: string, fields: object): Partial<Call> {
    return {
      body: { ...fields, redirectUri: `${base}/${REDIRECT_PAGE}` },
      token: '',
      waitMs: OIDC_MS_MAX,
      at: base,
    };
  }

  private post<Response extends DescMessage>(
    responseSchema: Response,
    route: string,
    options: Partial<Call>,
  ) {
    return this.client.call(responseSchema, {
      method: 'POST',
      path: `api/v1/access/${route}`,
      body: {},
      waitMs: COMMIT_MS_MAX,
      ...options,
    });
  }

  private operation<Request extends DescMessage>(
    path: string,
    requestSchema: Request,
    waitMs = COMMIT_MS_MAX,
  ) {
    return (request: MessageInitShape<Request>) =>
      this.client.post(requestSchema, pb.AccessDeedResponseSchema, `api/v1/${path}`, request, {
        waitMs,
      });
  }
}
