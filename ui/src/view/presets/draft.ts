// Stores the unsaved forms of presets in the browser, so that they survive navigation and a reload.

import type { JsonValue } from '@bufbuild/protobuf';
import type { AppState } from '../../state/page.svelte';

/**
 * The editor's draft. `stored` is a `GetPresetResponse` with the edited description and rows, and
 * the revision that was edited.
 */
export interface EditDraft {
  stored: JsonValue;
  typed: Record<string, string>;
}

/**
 * The draft of the form that saves the lab's values. The values are not part of it, because they
 * are read again.
 */
export interface SaveDraft {
  typedName: string;
  description: string | undefined;
  globs: string;
  isPast: boolean;
  atMs: number | undefined;
  unticked: Record<string, boolean>;
}

interface Drafts {
  edit: EditDraft;
  save: SaveDraft;
}

/**
 * Returns access to one form's draft. `name` is empty for a new preset. Saving `undefined` discards
 * the draft.
 */
export function draftOf<Form extends keyof Drafts>(page: AppState, form: Form, name: string) {
  const { storage } = page.screens;
  // Two sites can share an origin, and two users can share a browser.
  const key = `preset ${form} ${page.base} ${page.access.name} ${name}`;
  return {
    load(): Drafts[Form] | undefined {
      try {
        return JSON.parse(storage.load(key) ?? '') as Drafts[Form];
      } catch {
        return undefined;
      }
    },
    save: (draft: Drafts[Form] | undefined) => storage.save(key, JSON.stringify(draft) ?? ''),
  };
}
