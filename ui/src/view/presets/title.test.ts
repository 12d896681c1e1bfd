// Tests the titles of presets.

import { expect, test } from 'vitest';
import { joinTitle, presetName, splitTitle } from './title';

test('a title gives a name, and survives in the description', () => {
  const titles = ['Nacht Kühlung', 'night_2', 'Step 1: cold'];
  expect(titles.map(presetName)).toEqual(['nacht-kuehlung', 'night_2', 'step-1-cold']);

  for (const title of titles)
    for (const text of ['', 'For weekends: all off']) {
      const name = presetName(title);
      expect(splitTitle(name, joinTitle(name, title, text))).toEqual({ title, text });
    }
});
