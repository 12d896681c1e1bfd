// Sends a ramp operation or a stop, and repeats it while the node reports that the device is not
// yet at rest.

import { Refusal } from '../api/nodes';

/**
 * How long one request lets the node wait, in ms. It leaves half of the request's timeout for
 * reading the device.
 */
export const STEER_WAIT_MS = 500;
/** The requests take about ten seconds, which is a command's default deadline. */
const REQUESTS_MAX = 20;

/** Names the operation that all stop buttons of a tag share. */
export const stopName = (tag: string) => `Stop ${tag}`;

/**
 * Resolves when the node confirms the request. Each call of `send` must use the same request id.
 */
export async function untilConfirmed(send: () => Promise<{ unconfirmed: string }>): Promise<void> {
  let message = '';
  for (let sent = 0; sent < REQUESTS_MAX; sent++) {
    message = (await send()).unconfirmed;
    if (!message) return;
  }
  throw new Refusal(409, {
    code: 'LAB3032',
    message,
    remedy:
      'Assume that it is still moving. Unless an interlock is making it safe, stop it at the device.',
  });
}
