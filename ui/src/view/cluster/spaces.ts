// Classifies addresses as browsers do. A page from a more public address space may not call a less
// public one. This module does no I/O.

import { baseOf } from '../../live/peer';

/** Patterns for URL host names. The first match counts. A page cannot resolve other names. */
const SPACES = {
  loopback: /^(127(\.\d+){3}|\[::1]|(.*\.)?localhost)$/,
  private:
    /^((10\.\d+|192\.168|169\.254|172\.(1[6-9]|2\d|3[01])|100\.(6[4-9]|[7-9]\d|1[01]\d|12[0-7]))\.\d+\.\d+$|\[f([cd]\w|e[89ab])\w:|.*\.local$)/,
  public: /^([\d.]+$|\[)/,
};

/**
 * Returns text such as "lab-a public, lab-b private" if the nodes are known to be in several
 * address spaces, and otherwise an empty string.
 */
export function describeMixedSpaces(nodes: readonly { name: string; http: string }[]): string {
  const known = nodes.flatMap(({ name, http }) => {
    const space =
      baseOf(http) &&
      Object.entries(SPACES).find(([, hosts]) => hosts.test(new URL(http).hostname))?.[0];
    return space ? [{ name, space }] : [];
  });
  return new Set(known.map(({ space }) => space)).size > 1
    ? known.map(({ name, space }) => `${name} ${space}`).join(', ')
    : '';
}
