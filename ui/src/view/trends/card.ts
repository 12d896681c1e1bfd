// Converts a plot to a card of a screen. This module does no I/O.

import { create } from '@bufbuild/protobuf';
import { type Card, CardSchema, TraceSchema } from '../../gen/labkeeper/v1/screen_pb.js';
import type { Lane } from './value-axis';

/** Returns a live card with the visible traces of a plot, their lanes and their axes. */
export function cardOf(lanes: readonly Lane[], lengthMs: number): Card {
  const traces = lanes
    .filter(({ axes }) => axes.some(({ curves }) => curves.length > 0))
    .flatMap(({ axes }, i) =>
      axes.flatMap(({ curves, isRight, isLog, range }) =>
        curves.map(({ trace }) =>
          Object.assign(
            create(TraceSchema, { tag: trace.tag, lane: i + 1, right: isRight, log: isLog }),
            range,
          ),
        ),
      ),
    );
  return create(CardSchema, {
    type: 'trend',
    width: 2,
    windowS: Math.round(lengthMs / 1_000),
    traces,
  });
}
