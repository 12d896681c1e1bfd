// The displayed queries whose last update failed. The status bar reports them, because a message
// beside the data would move its controls.

import { SvelteMap } from 'svelte/reactivity';

/** A sentence about each such query, by the id of the component that shows it. */
export const outdated = new SvelteMap<string, string>();
