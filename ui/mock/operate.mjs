// The mock's holds, control locks, interlocks, selections and running ramps.
//
// It models only what the UI can see. The real rules are in the state machine (`raft/machine`).

import { create } from '@bufbuild/protobuf';
import {
  CommandState,
  RampSchema,
  RampState,
  RampSteer,
} from '../src/gen/labkeeper/v1/command_pb.js';
import { ControlSchema } from '../src/gen/labkeeper/v1/control_pb.js';
import { InterlockStatusSchema } from '../src/gen/labkeeper/v1/interlock_pb.js';
import { Access } from '../src/gen/labkeeper/v1/site_pb.js';
import { INTERLOCKS } from './site.mjs';

const GRACE_MS = 30_000;
const refused = (code, message, remedy) => ({ code, message, remedy });
const formatTime = (ms) => `${new Date(ms).toISOString().slice(11, 19)} UTC`;

export class Operate {
  constructor(lab, cluster) {
    Object.assign(this, {
      lab,
      cluster,
      controls: new Map(),
      selections: new Map(),
      ramps: new Map(),
      confirmedHolds: new Set(),
    });
    this.interlocks = new Map(
      Object.entries(INTERLOCKS).map(([name, record]) => [
        name,
        { ...record, name, state: 'healthy', since: Date.now() },
      ]),
    );
  }

  /**
   * Checks whether a tag is held because its segment has left its home and no user has confirmed
   * it.
   */
  isHeld = ({ tag, device, dangerous }) =>
    Boolean(dangerous) &&
    this.cluster.isAway(device) &&
    !this.confirmedHolds.has(this.holdKey(tag, device));
  holdKey = (tag, device) =>
    `${tag} ${this.cluster.segments.find(({ name }) => name === device.split('/')[0]).epoch}`;

  controlOf(device) {
    const covers = (scope) =>
      [`device/${device.split('/')[1]}`, `segment/${device.split('/')[0]}`].includes(scope);
    return this.held().find(({ scope }) => covers(scope));
  }

  held = () => [...this.controls.values()].filter(({ untilUnixMs }) => untilUnixMs > Date.now());

  /** Returns the reasons to refuse a command, in the order in which a node checks them. */
  blockers(known, actor) {
    const { tag, device, access } = known;
    const control = this.controlOf(device);
    const blockingInterlocks = [...this.interlocks.values()].filter(
      (record) => record.tags.includes(tag) && record.state !== 'healthy',
    );
    return [
      access === Access.READ && [
        'tag',
        refused('LAB3002', `${tag} is read-only`, 'Choose a tag with access "rw".'),
      ],
      this.isHeld(known) && [
        'hold',
        refused('LAB3020', `${tag} is held since a takeover`, 'Look at the device.'),
      ],
      control &&
        control.holder !== actor && [
          'control',
          refused(
            'LAB3040',
            `${control.holder} has control of ${control.scope} until ${formatTime(Number(control.untilUnixMs))}`,
            'Ask for it.',
          ),
        ],
      ...blockingInterlocks.map(({ name, stage }) => [
        'interlock',
        refused(
          'LAB7201',
          `the ${stage} interlock ${name} blocks writes to ${tag}, except to 0 W: its requirement is not met`,
          'See `labkeeper why TAG`; put right what it requires.',
        ),
      ]),
    ].filter(Boolean);
  }

  explain(tag, actor) {
    const known = this.lab.byName.get(tag);
    const reasons = this.blockers(known, actor).map(([about, error]) => ({
      weight: 'refuses',
      about,
      ...error,
    }));
    const control = this.controlOf(known.device);
    if (control?.holder === actor)
      reasons.push({
        weight: 'tells',
        about: 'control',
        message: `${actor} has control of ${control.scope}`,
      });
    return { refused: reasons.length > 0 && reasons[0].weight === 'refuses', reasons };
  }

  /** Returns why a command is refused, or undefined if it is accepted. */
  refusal(known, { id, value, actor }) {
    const number = Number(value.kind.value);
    const isSafe = known.safe !== undefined && number === known.safe;
    const [first] = this.blockers(known, actor).filter(
      ([about]) => !isSafe || !['control', 'interlock'].includes(about),
    );
    if (first) return first[1];
    if (!known.selectMs || isSafe) return undefined;
    const selection = this.selections.get(known.tag);
    this.selections.delete(known.tag);
    if (selection?.id === id && selection.until > Date.now()) return undefined;
    return refused(
      'LAB3027',
      `${known.tag} must be selected before it is written, and command ${id} has no selection`,
      'Select it again.',
    );
  }

  select({ id, tag, value, actor }) {
    const known = this.lab.byName.get(tag);
    const existing = this.selections.get(tag);
    if (existing && existing.actor !== actor && existing.until > Date.now())
      return {
        error: refused(
          'LAB3029',
          `${tag} is selected by ${existing.actor} until ${formatTime(existing.until)}`,
          'Wait until then.',
        ),
      };
    const until = Date.now() + known.selectMs;
    this.selections.set(tag, { id, actor, until });
    return { value, untilUnixMs: BigInt(until) };
  }

  deselect({ id, tag }) {
    if (this.selections.get(tag)?.id === id) this.selections.delete(tag);
    return {};
  }

  /** Starts a ramp to a setpoint. */
  ramp(command, known) {
    const [start, target] = [known.value, Number(command.value.kind.value)];
    this.ramps.set(known.tag, {
      command,
      known,
      start,
      target,
      state: RampState.RAMPING,
      since: Date.now(),
      by: '',
    });
  }

  steer({ tag, how, actor }) {
    const ramp = this.ramps.get(tag);
    if (!ramp || ramp.state > RampState.STOPPING)
      return { error: refused('LAB3026', `${tag} has no ramp in progress`, 'See how it stands.') };
    const state = {
      [RampSteer.HOLD]: RampState.HELD,
      [RampSteer.RESUME]: RampState.RAMPING,
      [RampSteer.STOP]: RampState.STOPPED,
    }[how];
    Object.assign(ramp, {
      state,
      by: actor,
      since: Date.now(),
      ...(how === RampSteer.RESUME && { start: ramp.known.value }),
    });
    if (state === RampState.STOPPED) this.cluster.stopAt(ramp.command, ramp.known);
    return { command: ramp.command };
  }

  /** Advances the ramps. */
  poll(ms) {
    for (const ramp of this.ramps.values()) {
      const { known, target, command } = ramp;
      if (this.cluster.setpoints.get(known.tag) !== command) this.ramps.delete(known.tag);
      else if (
        ramp.state === RampState.RAMPING &&
        this.cluster.isControlled(known.device.split('/')[0])
      ) {
        const left = target - known.value;
        known.value += Math.sign(left) * Math.min(Math.abs(left), (known.rampPerS * ms) / 1_000);
        if (known.value === target) {
          ramp.state = RampState.DONE;
          this.cluster.writeToDevice(command);
          this.cluster.setState(command, CommandState.VERIFIED);
        }
      }
    }
  }

  isRamping = () => [...this.ramps.values()].some(({ state }) => state < RampState.STOPPED);

  rampOf(tag) {
    const ramp = this.ramps.get(tag);
    if (!ramp) return undefined;
    const { state, start, target, known, since, by } = ramp;
    const number = (value) => ({ kind: { case: 'number', value } });
    const timeToTargetS =
      state === RampState.RAMPING
        ? Math.ceil(Math.abs(target - known.value) / known.rampPerS)
        : undefined;
    // prettier-ignore
    return create(RampSchema, { state, start: number(start), target: number(target), ratePerS: known.rampPerS, timeToTargetS, sinceUnixMs: BigInt(since), by });
  }

  confirm({ tag }) {
    this.confirmedHolds.add(this.holdKey(tag, this.lab.byName.get(tag).device));
    return {};
  }

  takeControl({ scope, actor, client, reason, holdMs }) {
    const [conflicting] = this.held().filter(
      (control) => control.scope === scope && control.holder !== actor,
    );
    if (conflicting && !(conflicting.asked && conflicting.asked.yieldsAtUnixMs <= Date.now()))
      return {
        error: refused('LAB3040', `${conflicting.holder} has control of ${scope}`, 'Ask for it.'),
      };
    const [sinceUnixMs, untilUnixMs] = [
      BigInt(Date.now()),
      BigInt(Date.now() + (holdMs || 30_000)),
    ];
    this.controls.set(
      scope,
      create(ControlSchema, { scope, holder: actor, client, reason, sinceUnixMs, untilUnixMs }),
    );
    return { held: this.held() };
  }

  requestControl({ scope, actor, reason }) {
    const control = this.controls.get(scope);
    const now = Date.now();
    if (control && !control.asked)
      control.asked = {
        $typeName: 'labkeeper.v1.ControlAsked',
        actor,
        reason,
        atUnixMs: BigInt(now),
        yieldsAtUnixMs: BigInt(now + GRACE_MS),
      };
    return { held: this.held() };
  }

  releaseControl({ scope }) {
    this.controls.delete(scope);
    return { held: this.held() };
  }

  /** Makes an interlock's condition fail or hold again. */
  trip(name, isTripped) {
    const record = this.interlocks.get(name);
    const state = isTripped
      ? 'tripped'
      : record.stage === 'protect' && record.state !== 'healthy'
        ? 'latched'
        : 'healthy';
    Object.assign(record, {
      state,
      why: isTripped ? record.tripReason : record.require,
      since: Date.now(),
    });
  }

  reset({ interlock }) {
    const record = this.interlocks.get(interlock);
    if (record.state === 'tripped')
      return {
        error: refused(
          'LAB7203',
          `${interlock} does not hold: ${record.why}`,
          'See `labkeeper why TAG`; put right what it requires.',
        ),
      };
    record.state = 'healthy';
    return { interlock: this.list().find(({ name }) => name === interlock) };
  }

  list() {
    return [...this.interlocks.values()].map(
      ({ name, description, stage, require, tags, state, why, since }) =>
        // prettier-ignore
        create(InterlockStatusSchema, { name, description, stage, require, tags, state, blocks: state !== 'healthy', why: why ?? require, sinceUnixMs: BigInt(since) }),
    );
  }
}
