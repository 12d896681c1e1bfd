// Parses the filter of the audit log. A filter is a list of words separated by spaces, and an entry
// must match all of them:
//
//   argon                     its target, detail, reason, code, credential or address contains "argon" (any case)
//   by:ann by:"run 42"        its actor
//   action:setpoint           its action
//   is:refused                it was refused
//
// This module does no I/O.

import type { AuditEntry } from '../../gen/labkeeper/v1/audit_pb.js';

export interface AuditTerms {
  by: string;
  action: string;
  isRefused: boolean;
  /** The remaining words, which are searched for in the text fields. */
  freeText: string;
}

const WORD = /(?:(by|action|is):)?(?:"([^"]*)"?|(\S+))/g;

export function parse(text: string): AuditTerms {
  const terms = { by: '', action: '', isRefused: false, freeText: [] as string[] };
  for (const [token, key, quoted, plain] of text.matchAll(WORD)) {
    const value = quoted ?? plain ?? '';
    if (key === 'by' || key === 'action') terms[key] = value;
    else if (key === 'is' && value === 'refused') terms.isRefused = true;
    else terms.freeText.push(key ? token : value);
  }
  return { ...terms, freeText: terms.freeText.join(' ') };
}

export function print({ by, action, isRefused, freeText }: AuditTerms): string {
  const named = (key: string, value: string) =>
    value === '' ? [] : [`${key}:${/\s/.test(value) ? `"${value}"` : value}`];
  return [
    ...named('by', by),
    ...named('action', action),
    ...(isRefused ? ['is:refused'] : []),
    freeText,
  ]
    .join(' ')
    .trim();
}

/** `sinceMs` is UTC. */
export function filterOf(terms: AuditTerms, sinceMs: number): (entry: AuditEntry) => boolean {
  const texts = terms.freeText.toLowerCase().split(/\s+/).filter(Boolean);
  return ({
    timeUnixNs,
    actor,
    action,
    target,
    detail,
    rewordedDetail,
    reason,
    refused,
    proof,
    from,
  }) => {
    if (
      timeUnixNs < BigInt(Math.round(sinceMs)) * 1_000_000n ||
      (terms.isRefused && refused === '')
    )
      return false;
    if ((terms.by && actor !== terms.by) || (terms.action && action !== terms.action)) return false;
    const all =
      `${target} ${detail} ${rewordedDetail} ${reason} ${refused} ${proof} ${from}`.toLowerCase();
    return texts.every((text) => all.includes(text));
  };
}
