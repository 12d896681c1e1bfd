// An OpenID Connect provider on the loopback interface: the package `oidc-provider` with a login
// page of our own, because its stock page loads a font from the internet. A test can change the
// claims of its ID tokens, replace its key, and make it unreachable.

import { createSign, generateKeyPairSync, type KeyObject, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import Provider from 'oidc-provider';

export const CLIENT_ID = 'labkeeper';
/** It has characters that Basic authentication must encode. */
export const CLIENT_SECRET = 'client secret: 100% +safe';

const LOGIN_PAGE = `<!doctype html><link rel="icon" href="data:,"><form method="post">
  <label>Account <input name="account"></label><button>Continue</button><button name="deny" value="yes">Deny</button></form>`;

type Key = { kid: string; privateKey: KeyObject };
const newKey = (): Key => ({
  kid: randomUUID(),
  ...generateKeyPairSync('rsa', { modulusLength: 2_048 }),
});
const encode = (part: object) => Buffer.from(JSON.stringify(part)).toString('base64url');

export class IdentityProvider {
  /** The groups of each account. The provider sends them only from its userinfo endpoint. */
  groups: Record<string, string[]> = {};
  /**
   * If set, each ID token gets these claims, and is signed again with this key or the current one.
   */
  forged: { claims?: object; key?: Key } | undefined;
  isDown = false;
  issuer = '';
  key = newKey();

  private provider: Provider;
  private redirectUris: string[] = [];
  private readonly server = createServer((request, response) => {
    if (this.isDown) request.socket.destroy();
    else if (request.url?.startsWith('/interaction/'))
      this.interact(request, response).catch((error) => response.end(String(error)));
    else void this.provider.callback()(request, response);
  });

  async start(redirectUris: string[]): Promise<void> {
    await once(this.server.listen(0, '127.0.0.1'), 'listening');
    [this.issuer, this.redirectUris] = [
      `http://127.0.0.1:${(this.server.address() as AddressInfo).port}`,
      redirectUris,
    ];
    this.configure();
  }

  stop(): void {
    this.server.close();
    this.server.closeAllConnections();
  }

  /** Publishes a new key and withdraws the old one. */
  rotateKey(): void {
    this.key = newKey();
    this.configure();
  }

  private configure(): void {
    this.provider = new Provider(this.issuer, {
      clients: [
        {
          client_id: CLIENT_ID,
          client_secret: CLIENT_SECRET,
          redirect_uris: this.redirectUris,
        },
      ],
      jwks: {
        keys: [
          {
            ...this.key.privateKey.export({ format: 'jwk' }),
            kid: this.key.kid,
          },
        ],
      },
      claims: { profile: ['preferred_username', 'groups'] },
      features: { devInteractions: { enabled: false } },
      pkce: { required: () => true },
      ttl: {
        AccessToken: 600,
        Grant: 600,
        IdToken: 600,
        Interaction: 600,
        Session: 600,
      },
      findAccount: (_: unknown, sub: string) => ({
        accountId: sub,
        claims: () => ({
          sub,
          preferred_username: `${sub}@institute.test`,
          groups: this.groups[sub] ?? [],
        }),
      }),
    });
    this.provider.use(
      async (context: { body?: { id_token?: string } }, next: () => Promise<void>) => {
        await next();
        if (this.forged && context.body?.id_token)
          context.body.id_token = this.forge(context.body.id_token);
      },
    );
  }

  private forge(token: string): string {
    const { claims, key = this.key } = this.forged ?? {};
    const original = JSON.parse(
      Buffer.from(token.split('.')[1] ?? '', 'base64url').toString(),
    ) as object;
    const message = `${encode({ alg: 'RS256', kid: key.kid })}.${encode({ ...original, ...claims })}`;
    return `${message}.${createSign('RSA-SHA256').update(message).sign(key.privateKey, 'base64url')}`;
  }

  /** Shows the login page, which accepts any account without a password. */
  private async interact(request: IncomingMessage, response: ServerResponse): Promise<void> {
    if (request.method === 'GET')
      return void response.setHeader('content-type', 'text/html').end(LOGIN_PAGE);
    const form = new URLSearchParams(await text(request));
    if (form.has('deny'))
      return this.provider.interactionFinished(request, response, {
        error: 'access_denied',
      });
    const accountId = form.get('account');
    const grant = new this.provider.Grant({ accountId, clientId: CLIENT_ID });
    grant.addOIDCScope('openid profile');
    await this.provider.interactionFinished(request, response, {
      login: { accountId },
      consent: { grantId: await grant.save() },
    });
  }
}
