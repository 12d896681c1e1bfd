import { create } from '@bufbuild/protobuf';
import { expect, test } from 'vitest';
import { CommandKind, CommandSchema, CommandState } from '../gen/labkeeper/v1/command_pb.js';
import { describeEnd, isPending, isTrouble, nameOfCommand, stepsOf } from './progress';

test('a written setpoint is pending only if it has a readback', () => {
  const written = (endsWhenWritten: boolean) =>
    create(CommandSchema, {
      kind: CommandKind.SETPOINT,
      state: CommandState.WRITTEN,
      endsWhenWritten,
    });

  expect(isPending(written(false))).toBe(true);
  expect(isPending(written(true))).toBe(false);
  expect(stepsOf(written(true), undefined).map((step) => step.state)).toEqual([
    'done',
    'done',
    'done',
  ]);
});

test('shows a stop as trouble only if no user has asked for it', () => {
  const stopped = (stoppedBy: string, message: string) =>
    create(CommandSchema, {
      state: CommandState.CANCELLED,
      steps: [{ state: CommandState.DISPATCHED }, { state: CommandState.CANCELLED }],
      error: { code: 'LAB3016', message },
      failure: { stoppedBy },
    });
  const byUser = stopped('ann', 'stopped by ann at 12');
  const byInterlock = stopped('', 'stopped by interlock door');

  expect([isTrouble(byUser), nameOfCommand(byUser), describeEnd(byUser)]).toEqual([
    false,
    'stopped',
    'Stopped by ann at 12',
  ]);
  expect(stepsOf(byUser, undefined)[2]).toMatchObject({ state: 'stopped', detail: '' });
  expect([isTrouble(byInterlock), describeEnd(byInterlock)]).toEqual([
    true,
    'LAB3016 stopped by interlock door',
  ]);
});
