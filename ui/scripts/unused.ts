// Leaves out of the bundle what its libraries can do and this page never asks of them. They decide it while they run, so no bundler sees it.
//
// A cut that finds nothing ends the build: after an update of a library, somebody has to look at it again.

import type { Plugin } from 'vite';

type Cut = [file: RegExp, what: RegExp, by: string];

const SVELTE = /svelte\/src\/internal\/client\//;
const COMPONENTS = /ui\/src\/.*\.svelte$/;
const protobuf = (files: string) => new RegExp(`protobuf/dist/esm/(${files})\\.js$`);

const CUTS: Cut[] = [
  // The page is mounted, never hydrated; these two calls only keep the place in what a server has rendered.
  [SVELTE, /(?<=\bexport )let hydrating = false/, 'const hydrating = false'],
  [SVELTE, /\bhydrating = value;/, ''],
  [COMPONENTS, /^\s*\$\.(reset|next)\(\w*\);$/gm, ''],
  // No component has a <slot>, or awaits in its markup.
  [COMPONENTS, /\$\$slots: \{[\w\s:,]*\}/g, ''],
  [/svelte\/src\/internal\/flags\//, /export let (\w+) = false/g, 'export const $1 = false'],
  [/svelte\/src\/internal\/flags\//, /^\s+\w+_flag = \w+;/gm, ''],
  // The contract is proto3, without extensions and without Google's well-known types: `contract/outline.test.ts` holds that.
  [protobuf('from-json|to-json'), /(?<!function )tryWkt(From|To)Json\(msg, [\w, ]+\)/g, 'undefined'],
  [protobuf('from-json'), /jsonKey\.startsWith\("\["\)/, 'false'],
  [protobuf('to-json'), /if \(opts\.registry\)/, 'if (false)'],
  [protobuf('registry'), /^\s+(addExtensions|addService)\(.*\);$/gm, ''],
  [protobuf('registry'), /parseTextFormat\w+Value\(.*\)/g, 'undefined'],
  [protobuf('create|reflect/reflect|reflect/reflect-check'), /isWrapperDesc\([\w.]+\)|[\w.]+ == "google\.protobuf\.Struct"/g, 'false'],
  // A browser that runs the page has BigInt.
  [protobuf('proto-int64'), /const ok = typeof BigInt[^;]+;\s+if \(ok\)/, 'if (true)'],
];

export function unused(): Plugin {
  const unmade = new Set(CUTS);
  return {
    name: 'unused',
    apply: 'build',
    enforce: 'post',
    transform(whole, id) {
      let code = whole;
      for (const cut of CUTS.filter(([file]) => file.test(id))) {
        const rest = code.replace(cut[1], cut[2]);
        if (rest !== code) unmade.delete(cut);
        code = rest;
      }
      return code === whole ? undefined : { code, map: null };
    },
    buildEnd(error) {
      if (!error && unmade.size > 0) this.error(`nothing to leave out at ${[...unmade].map(([, what]) => what).join(', ')}`);
    },
  };
}
