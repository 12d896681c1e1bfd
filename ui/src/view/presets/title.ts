// The title of a preset, such as "Nacht Kühlung" for `nacht-kuehlung`. It is the start of the
// description, so that files, commands and programs show it and keep it too.

import { stemFromText } from '../../format/name';

const SEPARATOR = ': ';

/** Returns the name of the preset with this title. It is empty if the title has no usable letter. */
export function presetName(title: string): string {
  const name = title.trim().toLowerCase().replace(/\s+/g, '-');
  return /^[a-z0-9][a-z0-9_-]{0,63}$/.test(name) ? name : stemFromText(title, '-');
}

/** Splits a description. Its start is the title only if it spells the preset's name. */
export function splitTitle(name: string, description: string): { title: string; text: string } {
  const parts = description.split(SEPARATOR);
  for (let count = 1; count <= parts.length; count++) {
    const title = parts.slice(0, count).join(SEPARATOR);
    if (presetName(title) === name) return { title, text: parts.slice(count).join(SEPARATOR) };
  }
  return { title: name, text: description };
}

/** Returns the description of a preset with a title and a text. */
export function joinTitle(name: string, title: string, text: string): string {
  if (title === name) return text;
  return text === '' ? title : `${title}${SEPARATOR}${text}`;
}
