// The return from the OpenID Connect provider's login page. This module does no I/O.
//
//   any page --the tab keeps a PendingLogin--> the provider --> BASE/oidc?code=…&state=… --> the
//   page at which the login began
//
// The page to return to comes from the tab's storage and never from the URL, so a link cannot send
// the user to another site.

/** The page to which the provider sends the browser. The node expects this name. */
export const REDIRECT_PAGE = 'oidc';

/** What a tab keeps while it shows the provider's pages. */
export interface PendingLogin {
  secret: string;
  /** The URL at which the login began. */
  address: string;
}

/**
 * Returns the values with which a node finishes the login. Throws an error for the user if there
 * are none.
 */
export function readReply(
  query: URLSearchParams,
  pending: PendingLogin | undefined,
): { secret: string; code: string; state: string } {
  // Any link can contain an error text, so it is shown only for a login that this tab has started.
  if (!pending) throw new Error('This browser tab has not started the login. Log in again.');
  const code = query.get('code');
  if (code) return { secret: pending.secret, code, state: query.get('state') ?? '' };
  const reason = [query.get('error') ?? 'no code', query.get('error_description')]
    .filter((text) => text)
    .join(': ');
  throw new Error(`The provider refused the login (${reason.slice(0, 500)}).`);
}
