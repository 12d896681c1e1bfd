// Keeps a form from replacing grants that its user has not seen.

import { Refusal } from '../../api/nodes';

export interface GrantSource {
  /** Fetches the grants that the site has now. */
  current: () => Promise<readonly string[]>;
  /** Fetches the users who have changed them since the form was filled. */
  authors: () => Promise<readonly string[]>;
}

const textOf = (grants: readonly string[]) => grants.toSorted().join(', ');

/**
 * Returns the check of one form, which was filled with `shown`. It refuses once for each change by
 * another user, and shows that change.
 */
export function grantsCheck(shown: readonly string[]) {
  let seen = textOf(shown);

  return async (wanted: readonly string[], source: GrantSource): Promise<void> => {
    const current = textOf(await source.current());
    // The wanted grants are current if an earlier attempt has lost its response.
    if (current === seen || current === textOf(wanted)) return;

    const authors = (await source.authors()).join(' or ') || 'Another user';
    seen = current;
    throw new Refusal(409, {
      message: `Not saved: ${authors} has set the grants to ${current || 'none'}.`,
      remedy: 'Correct yours, or send them again to replace these.',
    });
  };
}
