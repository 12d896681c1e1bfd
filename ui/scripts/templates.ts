// Svelte gives each piece of markup a name, and uses it once. Some 450 names weigh 2.5 kB of the bundle, so the markup is put where it is used,
// and `src/template.ts` finds what was made of it by its text.

import type { Plugin } from 'vite';

const DECLARED = /^var (root\w*) = \$\.from_html\((`[^`]*`(?:, \d)?)\);$/gm;

export const templates: Plugin = {
  name: 'templates',
  apply: 'build',
  enforce: 'post',
  transform: {
    filter: { id: /\.svelte$/ },
    handler(whole) {
      let code = whole.replace(DECLARED, '');
      for (const [, name, markup] of whole.matchAll(DECLARED)) {
        code = code.replaceAll(` = ${name}();`, () => ` = $$template(${markup});`);
        if (code.includes(` ${name}(`)) this.error(`${name} is used in a way that is not known here`);
      }
      return { code: `${code}\nimport { template as $$template } from '/src/template.ts';`, map: null };
    },
  },
};
