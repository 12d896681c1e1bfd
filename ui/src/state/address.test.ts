// Tests which navigations add an entry to the browser's history.

import { expect, test } from 'vitest';
import { Address } from './address.svelte';

test('Back returns from a zoom in one step', () => {
  const pushes: boolean[] = [];
  const address = new Address({
    address: () => 'http://lab:7680/trends?of=cryo/chiller-1/flow',
    show: (_, isPush) => pushes.push(isPush),
  });

  address.go({ from: '2027-01-02T20:40:00Z', to: '2027-01-02T21:00:00Z' });
  address.go({ from: '2027-01-02T20:45:00Z', to: '2027-01-02T20:55:00Z' });
  address.go({ from: '', to: '' });
  address.go({ subject: 'cryo/chiller-2/flow' });

  expect(pushes).toEqual([true, false, true, false]);
});
