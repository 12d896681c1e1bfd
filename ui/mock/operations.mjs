// The mock's routes that operate devices or explain why a write is blocked.

import { create, fromJson, toJson } from '@bufbuild/protobuf';
import {
  ConfirmHoldRequestSchema,
  ConfirmHoldResponseSchema,
} from '../src/gen/labkeeper/v1/cluster_pb.js';
import * as command from '../src/gen/labkeeper/v1/command_pb.js';
import * as control from '../src/gen/labkeeper/v1/control_pb.js';
import * as interlock from '../src/gen/labkeeper/v1/interlock_pb.js';

/**
 * Returns the handler for a method and path, or undefined. It maps a body or query parameters to a
 * status and a response.
 */
export function operationRoute(cluster, method, path) {
  const { operate } = cluster;
  const operation = (requestSchema, responseSchema, run) => (body) => {
    const { error, ...result } = run(fromJson(requestSchema, body));
    return error ? [409, error] : [200, toJson(responseSchema, create(responseSchema, result))];
  };
  const query = (schema, read) => (params) => [200, toJson(schema, create(schema, read(params)))];
  return {
    'POST commands/run': operation(
      command.RunActionRequestSchema,
      command.RunActionResponseSchema,
      (request) => ({
        command: cluster.set(request),
      }),
    ),
    'POST commands/cancel': operation(
      command.CancelCommandRequestSchema,
      command.CancelCommandResponseSchema,
      (request) => cluster.cancel(request),
    ),
    'POST commands/steer': operation(
      command.SteerRampRequestSchema,
      command.SteerRampResponseSchema,
      (request) => operate.steer(request),
    ),
    'POST commands/select': operation(
      command.SelectTagRequestSchema,
      command.SelectTagResponseSchema,
      (request) => operate.select(request),
    ),
    'POST commands/deselect': operation(
      command.DeselectTagRequestSchema,
      command.DeselectTagResponseSchema,
      (request) => operate.deselect(request),
    ),
    'POST holds/confirm': operation(
      ConfirmHoldRequestSchema,
      ConfirmHoldResponseSchema,
      (request) => operate.confirm(request),
    ),
    'POST control/take': operation(
      control.TakeControlRequestSchema,
      control.ControlResponseSchema,
      (request) => operate.takeControl(request),
    ),
    'POST control/ask': operation(
      control.ControlDeedRequestSchema,
      control.ControlResponseSchema,
      (request) => operate.requestControl(request),
    ),
    'POST control/give': operation(
      control.ControlDeedRequestSchema,
      control.ControlResponseSchema,
      (request) => operate.releaseControl(request),
    ),
    'POST interlocks/reset': operation(
      interlock.ResetInterlockRequestSchema,
      interlock.InterlockResponseSchema,
      (request) => operate.reset(request),
    ),
    'GET control': query(control.ListControlResponseSchema, () => ({ held: operate.held() })),
    'GET interlocks': query(interlock.ListInterlocksResponseSchema, () => ({
      interlocks: operate.list(),
    })),
    'GET explain': query(interlock.ExplainTagResponseSchema, (params) =>
      operate.explain(params.get('tag'), params.get('actor')),
    ),
  }[`${method} ${path.replace('/api/v1/', '')}`];
}
