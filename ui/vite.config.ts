// Bundles the web UI as two scripts: the pages, and the editors that
// `view/parts/editor-loader.svelte.ts` loads after the first values.
import { svelte } from '@sveltejs/vite-plugin-svelte';
import { defineConfig } from 'vitest/config';

// `npm run dev` serves the UI with hot reloading, and proxies the API to the mock
// (`npm run dev:mock`).
const MOCK = 'http://127.0.0.1:7780';

export default defineConfig({
  plugins: [svelte()],
  // Relative URLs work under any path of a reverse proxy, because all routes are one level deep
  // (`view/route.ts`).
  base: './',
  build: {
    target: 'es2022',
    modulePreload: false,
    // `scripts/check-bundle.mjs` checks the size.
    chunkSizeWarningLimit: Infinity,
    // These notices must be shipped with the binary.
    license: { fileName: 'licenses.txt' },
    // One style sheet, so that the editors' script is all that has to be loaded later.
    cssCodeSplit: false,
  },
  server: { proxy: { '/api': { target: MOCK, ws: true } } },
  // Tests mount components, so they need Svelte's browser build.
  resolve: process.env['VITEST'] ? { conditions: ['browser'] } : {},
  // All test files share one DOM. Creating one per file takes ten times as long as the tests.
  // The timeouts only end a test that hangs. The defaults of 5 and 10 s are too short for a busy
  // machine.
  test: {
    environment: 'happy-dom',
    include: ['src/**/*.test.ts'],
    isolate: false,
    pool: 'threads',
    testTimeout: 60_000,
    hookTimeout: 60_000,
  },
});
