// What people do to devices, and what stands in their way. Each deed carries an id, so any node may be asked, and more than one: it is done once.

import type { DescMessage, MessageInitShape } from '@bufbuild/protobuf';
import { ConfirmHoldRequestSchema, ConfirmHoldResponseSchema } from '../gen/labkeeper/v1/cluster_pb.js';
import {
  CancelCommandRequestSchema,
  CancelCommandResponseSchema,
  CountersignSelectionRequestSchema,
  CountersignSelectionResponseSchema,
  DeselectTagRequestSchema,
  DeselectTagResponseSchema,
  RunActionRequestSchema,
  RunActionResponseSchema,
  SelectTagRequestSchema,
  SelectTagResponseSchema,
  SteerRampRequestSchema,
  SteerRampResponseSchema,
} from '../gen/labkeeper/v1/command_pb.js';
import {
  ControlDeedRequestSchema,
  ControlResponseSchema,
  ListControlResponseSchema,
  TakeControlRequestSchema,
} from '../gen/labkeeper/v1/control_pb.js';
import {
  ExplainTagResponseSchema,
  InterlockResponseSchema,
  ListInterlocksResponseSchema,
  ResetInterlockRequestSchema,
} from '../gen/labkeeper/v1/interlock_pb.js';
import type { Client } from './client';

export class Hands {
  constructor(private readonly client: Client) {}

  /** Has an action carried out. */
  run = this.deed('commands/run', RunActionRequestSchema, RunActionResponseSchema);
  /** Withdraws a command that nobody has begun. */
  cancel = this.deed('commands/cancel', CancelCommandRequestSchema, CancelCommandResponseSchema);
  /** Says what is to be written by the command of the same id. */
  select = this.deed('commands/select', SelectTagRequestSchema, SelectTagResponseSchema);
  countersign = this.deed('commands/countersign', CountersignSelectionRequestSchema, CountersignSelectionResponseSchema);
  deselect = this.deed('commands/deselect', DeselectTagRequestSchema, DeselectTagResponseSchema);
  /** Holds a ramp, lets it go on, or stops it. */
  steer = this.deed('commands/steer', SteerRampRequestSchema, SteerRampResponseSchema);
  /** Says that somebody has looked, and a tag that is held since a takeover may be written again. */
  confirmHold = this.deed('holds/confirm', ConfirmHoldRequestSchema, ConfirmHoldResponseSchema);
  takeControl = this.deed('control/take', TakeControlRequestSchema, ControlResponseSchema);
  askForControl = this.deed('control/ask', ControlDeedRequestSchema, ControlResponseSchema);
  giveControl = this.deed('control/give', ControlDeedRequestSchema, ControlResponseSchema);
  /** Releases the latch of an interlock whose requirement holds again. */
  resetInterlock = this.deed('interlocks/reset', ResetInterlockRequestSchema, InterlockResponseSchema);

  /** Who has control of what. */
  listControl = () => this.client.get(ListControlResponseSchema, 'api/v1/control');
  listInterlocks = () => this.client.get(ListInterlocksResponseSchema, 'api/v1/interlocks');
  /** Everything that bears on commands of somebody to a tag. */
  explain = (tag: string, actor: string) =>
    this.client.get(ExplainTagResponseSchema, `api/v1/explain?${new URLSearchParams({ tag, actor })}`);

  private deed<Asks extends DescMessage, Answers extends DescMessage>(path: string, asks: Asks, answers: Answers) {
    return (request: MessageInitShape<Asks>, as?: { token: string }) => this.client.post(asks, answers, `api/v1/${path}`, request, as);
  }
}
