import { describe, expect, it } from 'vitest';
import { argumentsJson, namedParameters, parseArguments, resultRows } from './arguments';

const typed = (text: string) => new Map([['a', text]]);

describe('the arguments of an action', () => {
  it.each([
    ['0,5', '0.5'],
    ['−3', '-3'],
    ['+.5', '0.5'],
    ['1e-9', '1e-9'],
    ['18446744073709551615', '18446744073709551615'],
    ['007', '"007"'],
    ['"7"', '"7"'],
    ['True', 'true'],
    ['[1, 2]', '[1, 2]'],
    ['5 V", "b": 1', '"5 V\\", \\"b\\": 1"'],
  ])('sends %s as %s', (text, json) => expect(argumentsJson(typed(text))).toBe(`{"a":${json}}`));

  it('omits an empty field', () => expect(argumentsJson(typed(' '))).toBe('{}'));

  it.each([
    ['1,000', 'a: Type 1000 or 1.000.'],
    ['1e999', 'a: This number is too large.'],
    ['[1], "b": 2', 'a: This is not valid JSON. Type a list as [1, 2], and a text as "abc".'],
  ])('refuses %s', (text, problem) => expect(parseArguments(typed(text)).problem).toBe(problem));

  it('makes exactly one valid argument of any text, or refuses it', () => {
    const pieces = [...'0159.,-+−e"[]{}:\\ a\u2009', 'true', '"b"'];
    let seed = 1;
    const random = (below: number) => (seed = (seed * 48_271) % 2_147_483_647) % below;
    for (let round = 0; round < 5_000; round++) {
      const text = Array.from({ length: 1 + random(6) }, () => pieces[random(pieces.length)]).join(
        '',
      );
      const isSent = text.trim() !== '' && !parseArguments(typed(text)).problem;
      expect(Object.keys(JSON.parse(argumentsJson(typed(text)))), text).toEqual(
        isSent ? ['a'] : [],
      );
    }
  });

  it('sends a single number as the value of the tag', () => {
    expect(namedParameters({ parameters: ['mm'], type: 'f64' })).toEqual([]);
    expect(namedParameters({ parameters: ['points'], type: 'bool' })).toEqual(['points']);
  });
});

it('shows a result with all its digits, and an object by its members', () => {
  expect(resultRows('632.816')).toEqual([['Result', '632.816']]);
  expect(resultRows('{"name":"<b>","peaks":[1,2]}')).toEqual([
    ['name', '<b>'],
    ['peaks', '[1,2]'],
  ]);
});
