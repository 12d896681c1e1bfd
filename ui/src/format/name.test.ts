// Tests that the UI derives the same names as the nodes.
// @vitest-environment node

import { readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { nameFromText, nameProblem, stemFromText, TRANSLITERATIONS } from './name';

const RUST = readFileSync(
  new URL('../../../proto/model/src/foreign_name.rs', import.meta.url),
  'utf8',
);
const pairsIn = (source = '') =>
  [...source.matchAll(/^ +\("(.+)", "(\w*)"\),$/gm)].map(([, from = '', to]) => ({
    from: from.replace(/\\u\{(\w+)\}/g, (_, code: string) =>
      String.fromCodePoint(parseInt(code, 16)),
    ),
    to,
  }));

it('has the letters and passes the examples of the nodes’ function', () => {
  const [code, tests] = RUST.split('#[cfg(test)]');
  expect(TRANSLITERATIONS).toEqual(pairsIn(code).map(({ from, to }) => [from, to]));

  const examples = pairsIn(tests);
  expect(examples.length).toBeGreaterThan(3);
  for (const { from, to } of examples) expect(nameFromText(from, '_')).toBe(to);
});

it('refuses a bad or taken name, and accepts the name that is derived from it', () => {
  for (const text of ['Kühler 3', '_flow', 'a/b', 'x'.repeat(65)]) {
    expect(nameProblem(text, [])).not.toBe('');
    expect(nameProblem(stemFromText(text, '-'), [])).toBe('');
  }
  expect(nameProblem('Pump-1.b', [])).toBe('');
  expect(nameProblem('pump', ['pump'])).toBe('The name pump is taken.');
});
