// API calls that operate devices or explain why a write is blocked. Each operation has a request
// id, so it can be retried on any node.

import type { DescMessage, MessageInitShape } from '@bufbuild/protobuf';
import {
  ConfirmHoldRequestSchema,
  ConfirmHoldResponseSchema,
} from '../gen/labkeeper/v1/cluster_pb.js';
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

export class OperationsApi {
  constructor(private readonly client: Client) {}

  /** Runs an action. */
  run = this.operation('commands/run', RunActionRequestSchema, RunActionResponseSchema);
  /** Cancels a command that has not started. */
  cancel = this.operation(
    'commands/cancel',
    CancelCommandRequestSchema,
    CancelCommandResponseSchema,
  );
  /** Selects a tag for the command with the same id (select before operate). */
  select = this.operation('commands/select', SelectTagRequestSchema, SelectTagResponseSchema);
  countersign = this.operation(
    'commands/countersign',
    CountersignSelectionRequestSchema,
    CountersignSelectionResponseSchema,
  );
  deselect = this.operation(
    'commands/deselect',
    DeselectTagRequestSchema,
    DeselectTagResponseSchema,
  );
  /** Pauses, resumes or stops a ramp. */
  steer = this.operation('commands/steer', SteerRampRequestSchema, SteerRampResponseSchema);
  /**
   * Confirms that a user has checked a tag that is held since a takeover, so that it may be written
   * again.
   */
  confirmHold = this.operation(
    'holds/confirm',
    ConfirmHoldRequestSchema,
    ConfirmHoldResponseSchema,
  );
  takeControl = this.operation('control/take', TakeControlRequestSchema, ControlResponseSchema);
  askForControl = this.operation('control/ask', ControlDeedRequestSchema, ControlResponseSchema);
  giveControl = this.operation('control/give', ControlDeedRequestSchema, ControlResponseSchema);
  /** Releases the latch of an interlock whose requirement holds again. */
  resetInterlock = this.operation(
    'interlocks/reset',
    ResetInterlockRequestSchema,
    InterlockResponseSchema,
  );

  /** Lists the control locks. */
  listControl = () => this.client.get(ListControlResponseSchema, 'api/v1/control');
  listInterlocks = () => this.client.get(ListInterlocksResponseSchema, 'api/v1/interlocks');
  /** Returns everything that affects this actor's commands to a tag. */
  explain = (tag: string, actor: string) =>
    this.client.get(
      ExplainTagResponseSchema,
      `api/v1/explain?${new URLSearchParams({ tag, actor })}`,
    );

  private operation<Request extends DescMessage, Response extends DescMessage>(
    path: string,
    requestSchema: Request,
    responseSchema: Response,
  ) {
    return (request: MessageInitShape<Request>, credential?: { token: string }) =>
      this.client.post(requestSchema, responseSchema, `api/v1/${path}`, request, credential);
  }
}
