// The properties that every form of the configuration gets.

import type { SiteEditApi } from '../../api/site-edit';
import type { AppState } from '../../state/page.svelte';
import type { Schema } from './schema';

export interface Editing {
  page: AppState;
  api: SiteEditApi;
  /** The schema of site.toml. */
  schema: Schema;
  /** Why this user cannot change the configuration, or an empty string. */
  denial: string;
}
