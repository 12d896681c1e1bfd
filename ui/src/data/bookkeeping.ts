// Recognises the tags in which a program keeps its own state. They say nothing about the lab, so
// pages list them only on request. This module does no I/O.

import type { Site } from '../gen/labkeeper/v1/site_pb.js';

/** A device with these tags and without an instrument is a program. */
const PROGRAM_TAGS = ['running', 'progress', 'step'];
/** The tags that the Python package adds to a program. Older versions add fewer. */
const BOOKKEEPING_TAGS = new Set([
  ...PROGRAM_TAGS,
  'state',
  'failed',
  'journal_full',
  'run_record',
  'run_progress',
]);

/** `path` is that of a device, "segment/device", or of one of its tags. */
export function isProgram(path: string, site: Pick<Site, 'devices'> | undefined): boolean {
  const device = site?.devices[path.split('/')[1] ?? ''];
  if (!device || device.address) return false;

  return PROGRAM_TAGS.every((name) => name in device.tags);
}

/**
 * Checks whether the tag "segment/device/tag" is a program's bookkeeping. A program's parameters
 * and results are not, and neither is an instrument's tag with the same name.
 */
export function isBookkeeping(tag: string, site: Pick<Site, 'devices'> | undefined): boolean {
  const name = tag.slice(tag.lastIndexOf('/') + 1);
  return BOOKKEEPING_TAGS.has(name) && isProgram(tag, site);
}

/** Checks whether a search leaves a tag out. It finds bookkeeping only by "program/tag". */
export function isHiddenFromSearch(
  tag: string,
  query: string,
  site: Pick<Site, 'devices'> | undefined,
): boolean {
  if (!isBookkeeping(tag, site)) return false;

  const programAndTag = tag.slice(tag.indexOf('/') + 1);
  return !query.toLowerCase().includes(programAndTag.toLowerCase());
}
