// Ranks the matches of a search, so that Enter chooses the best one. Every search box that chooses
// an item uses this order. This module does no I/O.

/** How well a name matches a query, best first. */
const [WHOLE_WORDS, WORD_STARTS, PARTS, NO_MATCH] = [0, 1, 2, 3];
/** More than any name has, so that a name's further words only break ties. */
const WORDS_MAX = 1_000;

/**
 * Sorts the matches of a query, best first. `namesOf` returns the names by which users know an
 * item. An item is as good as its best name. Items that match only elsewhere, such as in a
 * description, come last. Ties keep their order.
 */
export function bestFirst<T>(
  matches: readonly T[],
  query: string,
  namesOf: (item: T) => readonly string[],
): T[] {
  const wanted = wordsOf(query);
  if (wanted.length === 0) return [...matches];

  const ranked = matches.map((item) => {
    const ranks = namesOf(item).map((name) => rankOf(wordsOf(name), wanted));
    return { item, rank: Math.min(NO_MATCH * WORDS_MAX, ...ranks) };
  });
  return ranked.sort((a, b) => a.rank - b.rank).map(({ item }) => item);
}

/** Returns the names of the tag "segment/device/tag", alone and with its location. */
export function namesOfTag(tag: string, title: string): string[] {
  const [segment = '', device = '', name = ''] = tag.split('/');
  return [name, title].flatMap((own) => [own, `${device} ${own}`, `${segment} ${device} ${own}`]);
}

/** Splits at punctuation, and between letters and digits: "zone1_max" is "zone", "1" and "max". */
function wordsOf(text: string): string[] {
  return text.toLowerCase().match(/\p{L}+|\p{N}+/gu) ?? [];
}

/** The lowest rank is the best. */
function rankOf(name: readonly string[], wanted: readonly string[]): number {
  const match = matchOf(name, wanted);
  if (match === NO_MATCH) return NO_MATCH * WORDS_MAX;

  // "chiller 1 zone 2" has the same words as "chiller 2 zone 1".
  const isInOrder = name.join(' ').includes(wanted.join(' '));
  return match * WORDS_MAX + name.length + (isInOrder ? 0 : WORDS_MAX / 2);
}

function matchOf(name: readonly string[], wanted: readonly string[]): number {
  if (wanted.every((word) => name.includes(word))) return WHOLE_WORDS;
  if (wanted.every((word) => name.some((each) => each.startsWith(word)))) return WORD_STARTS;
  if (wanted.every((word) => name.some((each) => each.includes(word)))) return PARTS;

  return NO_MATCH;
}
