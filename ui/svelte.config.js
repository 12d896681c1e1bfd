import { readdirSync } from 'node:fs';
import { vitePreprocess } from '@sveltejs/vite-plugin-svelte';

const components = readdirSync(new URL('src', import.meta.url), { recursive: true })
  .filter((name) => name.endsWith('.svelte'))
  .sort();

/** The class that keeps a component's styles to itself is its place among all: a hash on each element weighs 1 kB of the bundle. */
function cssHash({ filename, hash }) {
  const place = components.findIndex((name) => filename.endsWith(`src/${name}`));
  return `_${place < 0 ? hash(filename) : place.toString(36)}`;
}

export default { preprocess: vitePreprocess(), compilerOptions: { cssHash, discloseVersion: false } };
