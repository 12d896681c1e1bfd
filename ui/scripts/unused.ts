// Removes library features that the web UI never uses from the bundle. The libraries select them at run time, so tree shaking cannot.
//
// The build fails if a pattern matches nothing, so that the patterns are reviewed after a library update.

import type { Plugin } from 'vite';

type Removal = [file: RegExp, pattern: RegExp, replacement: string];

const SVELTE = /svelte\/src\/internal\/client\//;
const COMPONENTS = /ui\/src\/.*\.svelte$/;
const UPLOT = /uplot\/dist\/uPlot\.esm\.js$/;
const protobuf = (files: string) => new RegExp(`protobuf/dist/esm/(${files})\\.js$`);

const REMOVALS: Removal[] = [
  // The UI is mounted, never hydrated. `reset` and `next` only track the position in server-rendered markup.
  [SVELTE, /(?<=\bexport )let hydrating = false/, 'const hydrating = false'],
  [SVELTE, /\bhydrating = value;/, ''],
  [COMPONENTS, /^\s*\$\.(reset|next)\(\w*\);$/gm, ''],
  // No component has a <slot>, or awaits in its markup.
  [COMPONENTS, /\$\$slots: \{[\w\s:,]*\}/g, ''],
  [/svelte\/src\/internal\/flags\//, /export let (\w+) = false/g, 'export const $1 = false'],
  [/svelte\/src\/internal\/flags\//, /^\s+\w+_flag = \w+;/gm, ''],
  // The schema is proto3, without extensions or Google's well-known types. `contract/outline.test.ts` checks that.
  [protobuf('from-json|to-json'), /(?<!function )tryWkt(From|To)Json\(msg, [\w, ]+\)/g, 'undefined'],
  [protobuf('from-json'), /jsonKey\.startsWith\("\["\)/, 'false'],
  [protobuf('to-json'), /if \(opts\.registry\)/, 'if (false)'],
  [protobuf('registry'), /^\s+(addExtensions|addService)\(.*\);$/gm, ''],
  [protobuf('registry'), /parseTextFormat\w+Value\(.*\)/g, 'undefined'],
  [protobuf('create|reflect/reflect|reflect/reflect-check'), /isWrapperDesc\([\w.]+\)|[\w.]+ == "google\.protobuf\.Struct"/g, 'false'],
  // `view/trends/chart.ts` builds its own paths, and has its own legend and cursor.
  [UPLOT, /^\s*(uPlot\.(join|fmtDate|tzDate|sync|orient|addGap|clipGaps)|\(?paths\.\w+)\s+= \w+\)?;$/gm, ''],
  [UPLOT, /const (linearPath|pointsPath) = \w+\(\)/g, 'const $1 = null'],
  [UPLOT, /const (showLegend|showCursor) += \w+\.show/g, 'const $1 = false'],
  [UPLOT, /^\s*self\.set(Cursor|Legend|Select|Series) = (set\w+;|\(opts, _fire, _pub\) => \{[^}]*\};)$/gm, ''],
  // Every supported browser has BigInt.
  [protobuf('proto-int64'), /const ok = typeof BigInt[^;]+;\s+if \(ok\)/, 'if (true)'],
];

export function unused(): Plugin {
  const unmatched = new Set(REMOVALS);
  return {
    name: 'unused',
    apply: 'build',
    enforce: 'post',
    transform(source, id) {
      let code = source;
      for (const removal of REMOVALS.filter(([file]) => file.test(id))) {
        const replaced = code.replace(removal[1], removal[2]);
        if (replaced !== code) unmatched.delete(removal);
        code = replaced;
      }
      return code === source ? undefined : { code, map: null };
    },
    buildEnd(error) {
      if (!error && unmatched.size > 0) this.error(`no match for ${[...unmatched].map(([, pattern]) => pattern).join(', ')}`);
    },
  };
}
