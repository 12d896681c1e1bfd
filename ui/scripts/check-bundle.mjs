// Checks that only the editors are a script of their own, because a dead node cannot serve one, and
// that the web UI lists its licences.

import { readdirSync, readFileSync } from 'node:fs';
import { gzipSync } from 'node:zlib';

/**
 * Over three times the scripts' size. It only catches an accident, such as a bundled test tool or
 * source map.
 */
const GZIP_BYTES_MAX = 1_000_000;

const folder = new URL('../dist/assets/', import.meta.url);
const scripts = readdirSync(folder).filter((name) => name.endsWith('.js'));
const index = readFileSync(new URL('../index.html', folder), 'utf8');
const later = scripts.filter((name) => !index.includes(name));
if (scripts.length !== 2 || later.length !== 1 || !later[0].startsWith('editors-')) {
  console.error(
    `the web UI must be one script for the pages and one for the editors, found ${scripts.join(', ')}`,
  );
  process.exit(1);
}
const bytes = scripts.reduce(
  (sum, name) => sum + gzipSync(readFileSync(new URL(name, folder)), { level: 9 }).length,
  0,
);
const summary = `${scripts.join(' and ')}: ${bytes} bytes gzipped of at most ${GZIP_BYTES_MAX}`;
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
