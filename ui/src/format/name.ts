// Makes names from titles, by the rules of `proto/model/src/foreign_name.rs`. A test compares the two.

/** Lower-case letters, and their spelling in ASCII. */
export const TRANSLITERATIONS: readonly (readonly [letters: string, ascii: string])[] = [
  ['äæ', 'ae'],
  ['öœ', 'oe'],
  ['ü', 'ue'],
  ['ß', 'ss'],
  ['þ', 'th'],
  ['áàâåãāăąа', 'a'],
  ['б', 'b'],
  ['çćč', 'c'],
  ['ďđðд', 'd'],
  ['éèêëēėęěеёэ', 'e'],
  ['ф', 'f'],
  ['ğģгґ', 'g'],
  ['íìîïīįıиі', 'i'],
  ['ķк', 'k'],
  ['łľĺļл', 'l'],
  ['м', 'm'],
  ['ñńňņн', 'n'],
  ['óòôøõőо', 'o'],
  ['п', 'p'],
  ['řŕр', 'r'],
  ['śšşșс', 's'],
  ['ťţțт', 't'],
  ['úùûūůűųу', 'u'],
  ['в', 'v'],
  ['ýÿйы', 'y'],
  ['źżžз', 'z'],
  ['ч', 'ch'],
  ['х', 'kh'],
  ['ш', 'sh'],
  ['щ', 'shch'],
  ['ц', 'ts'],
  ['я', 'ya'],
  ['є', 'ye'],
  ['ї', 'yi'],
  ['ю', 'yu'],
  ['ж', 'zh'],
  ['ъь', ''],
];

const NAME_LENGTH_MAX = 64;
/** A derived name is shorter, which leaves room for a number that makes it unique. */
export const STEM_LENGTH_MAX = 56;

/**
 * Returns the words of a text in lower-case ASCII, joined by `separator`. Umlauts become two
 * letters, and other accents are dropped. The result may be empty, or too long for a name.
 */
export function nameFromText(text: string, separator: string): string {
  // Some systems store an accent as a separate character after its letter.
  const letters = text
    .toLowerCase()
    .replace(/([aou])\u{308}/gu, '$1e')
    .replace(/[\u{300}-\u{36f}]/gu, '');
  const ascii = [...letters].map(
    (letter) => TRANSLITERATIONS.find(([letters]) => letters.includes(letter))?.[1] ?? letter,
  );
  const words = ascii.join('').match(/[a-z0-9]+/g) ?? [];

  return words.join(separator);
}

/** Returns the start of `nameFromText` that fits into a name. */
export function stemFromText(text: string, separator: string): string {
  return nameFromText(text, separator).slice(0, STEM_LENGTH_MAX).replace(/[-_]$/, '');
}

/** Appends a number to a name if it is taken. */
export function unusedName(
  stem: string,
  separator: string,
  isTaken: (name: string) => boolean,
): string {
  let name = stem;
  for (let number = 2; isTaken(name); number++) name = `${stem}${separator}${number}`;
  return name;
}

/** Returns why a text cannot name a new device, tag, alarm or route, or an empty string. */
export function nameProblem(name: string, taken: readonly string[]): string {
  if (taken.includes(name)) return `The name ${name} is taken.`;
  if (name.length > NAME_LENGTH_MAX) return `A name has at most ${NAME_LENGTH_MAX} characters.`;
  if (/[^\w.-]/.test(name)) return `“${name}” is not a name. Use only a to z, digits, - and _.`;
  if (/^[_.-]/.test(name)) return `“${name}” does not start with a letter or a digit.`;
  return '';
}
