// The components that only a user who edits needs. They are a script of their own, which
// `parts/Editors.svelte` loads.

export { default as Configure } from './configure/Configure.svelte';
export { default as ScreenEditor } from './screens/editor/Editor.svelte';
