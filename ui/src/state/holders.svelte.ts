// Who has control of what: asked for once, however many parts of the page show it, and only while one does.

import type { ListControlResponse } from '../gen/labkeeper/v1/control_pb.js';
import { Asked, type Timer } from './asked.svelte';
import type { Log } from './log.svelte';
import type { Part } from './part';

/** Whoever holds control renews it meanwhile, in ms; whatever else becomes of it is told at once. */
const EVERY_MS = 10_000;

export class Holders implements Part {
  readonly asked: Asked<ListControlResponse>;

  private shown = 0;
  private permission = 0n;
  private stop = () => {};

  constructor(
    list: () => Promise<ListControlResponse>,
    timer: Timer,
    private readonly log: Pick<Log, 'permission'>,
  ) {
    this.asked = new Asked(list, timer, EVERY_MS);
  }

  /** Says that a view shows it, until the returned function is called. */
  want(): () => void {
    if (this.shown++ === 0) {
      // What nobody has followed is not known any more.
      this.asked.answer = undefined;
      this.stop = this.asked.start();
    }
    return () => {
      if (--this.shown === 0) this.stop();
    };
  }

  hear(): void {
    if (this.shown > 0 && this.permission !== this.log.permission) this.asked.start();
    this.permission = this.log.permission;
  }
}
