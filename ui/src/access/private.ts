// Where a token or a password may be sent. Pure.

/** Whether nobody on the network reads what goes to this address. */
export function isPrivate(url: string): boolean {
  return /^https:|^http:\/\/(127(\.\d+){3}|\[::1]|localhost)(:\d+)?(\/|$)/.test(url);
}
