// Decides where a token or a password may be sent. This module does no I/O.

/**
 * Checks whether requests to this URL are safe from eavesdropping: it uses TLS or the loopback
 * interface.
 */
export function isSecureUrl(url: string): boolean {
  return /^https:|^http:\/\/(127(\.\d+){3}|\[::1]|localhost)(:\d+)?(\/|$)/.test(url);
}
