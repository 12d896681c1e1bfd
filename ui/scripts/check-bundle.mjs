// Checks that the web UI is a single script, because a lazy chunk cannot be loaded from a dead node, and that it lists its licences.

import { readdirSync, readFileSync } from 'node:fs';
import { gzipSync } from 'node:zlib';

/** Over three times the script's size. It only catches an accident, such as a bundled test tool or source map. */
const GZIP_BYTES_MAX = 1_000_000;

const folder = new URL('../dist/assets/', import.meta.url);
const scripts = readdirSync(folder).filter((name) => name.endsWith('.js'));
if (scripts.length !== 1) {
  console.error(`the web UI must be one script, found ${scripts.length}: ${scripts.join(', ')}`);
  process.exit(1);
}
const bytes = gzipSync(readFileSync(new URL(scripts[0], folder)), { level: 9 }).length;
const summary = `${scripts[0]}: ${bytes} bytes gzipped of at most ${GZIP_BYTES_MAX}`;
if (bytes > GZIP_BYTES_MAX) {
  console.error(`too large: ${summary}`);
  process.exit(1);
}
// The licenses of the dependencies must be shipped with the web UI.
const read = (path) => readFileSync(new URL(path, import.meta.url), 'utf8');
const missing = Object.keys(JSON.parse(read('../package.json')).dependencies).filter(
  (name) => !read('../dist/licenses.txt').includes(`## ${name} - `),
);
if (missing.length > 0) {
  console.error(`dist/licenses.txt lacks ${missing.join(', ')}`);
  process.exit(1);
}
console.log(summary);
