// Three mock nodes in one process, with the leadership, ownership and commands that the UI sees.
//
// It only has to be plausible. The real rules are in the node.

import { create } from '@bufbuild/protobuf';
import {
  GetClusterStatusResponseSchema,
  GrantCause,
  NodeRole,
} from '../src/gen/labkeeper/v1/cluster_pb.js';
import {
  CommandKind,
  CommandFailureSchema,
  CommandSchema,
  CommandState,
} from '../src/gen/labkeeper/v1/command_pb.js';
import { Access } from '../src/gen/labkeeper/v1/site_pb.js';
import { TagHoldReason } from '../src/gen/labkeeper/v1/tag_pb.js';
import { POLL_MS } from './lab.mjs';
import { Operate } from './operate.mjs';
import { SITE_NAME } from './site.mjs';
import { kindOf } from './wire.mjs';

const NAMES = ['lab-n1', 'lab-n2', 'lab-n3'];
const ELECTION_MS = 400;
const TAKEOVER_MS = 900;
/** Time to connect to the devices and to read them, as the UI sees it. */
const CONNECT_MS = 150;
const READ_MS = 350;
const LEASE_MS = 1_500;
const RENEW_MS = 300;
const TAKEOVERS_MAX = 20;
/** A planned handover does not wait for a lease. Segments are handed over one at a time. */
const HAND_OVER_MS = 250;
const DISPATCH_MS = 120;
const ns = (ms) => BigInt(Math.round(ms)) * 1_000_000n;
const refused = (code, message, remedy) => ({ code, message, remedy });

/** Builds a takeover from some minutes before the mock's start. */
const pastTakeover = ({ name, epoch, owner }) => ({
  ...{
    segment: name,
    from: NAMES[1],
    to: owner,
    epoch,
    cause: GrantCause.SESSION_EXPIRED,
    beganUnixMs: BigInt(Date.now() - 450_000),
  },
  ...{ endedMs: 600n, assignedMs: 610n, connectedMs: 700n, readMs: 790n, enabledMs: 800n },
});

export class Cluster {
  constructor(lab, urls, audit, onCommand, onChange) {
    Object.assign(this, {
      lab,
      audit,
      onCommand,
      onChange,
      term: 8,
      index: 48_200n,
      leader: NAMES[0],
      /** When the quorum was lost, or undefined while there is one. */
      quorumLostAt: undefined,
      commands: new Map(),
      setpoints: new Map(),
    });
    this.takeovers = [];
    this.nodes = NAMES.map((name, i) => ({
      name,
      url: urls[i],
      up: true,
      since: Date.now(),
    }));
    const segments = [...new Set(lab.tags.map(({ device }) => device.split('/')[0]))];
    this.segments = segments.map((name, i) => ({
      name,
      home: NAMES[i % NAMES.length],
      owner: NAMES[i % NAMES.length],
      epoch: 7n + BigInt(i),
      since: Date.now() - 2 * 86_400_000,
      cause: GrantCause.FIRST,
    }));
    for (const tag of lab.tags) if (tag.setpoint !== undefined) this.addInitialSetpoint(tag);
    this.operate = new Operate(lab, this);
    const [first] = this.segments;
    const devices = this.devicesOf(first.name);
    this.takeovers.push({ ...pastTakeover(first), devices, devicesReached: devices });
  }

  /** Creates a setpoint from before the mock's start. */
  addInitialSetpoint({ tag, type, setpoint, lastRamp }) {
    const id = `before-${tag}`;
    const value = { kind: kindOf({ type, value: setpoint }) };
    const steps = lastRamp
      ? [{ state: CommandState.COMMITTED, timeUnixNs: ns(Date.now() - lastRamp.since) }]
      : [];
    const command = create(CommandSchema, {
      id,
      tag,
      value,
      actor: 'ann',
      revision: 1n,
      state: CommandState.VERIFIED,
      steps,
    });
    this.setpoints.set(tag, command);
    if (lastRamp) this.commands.set(id, command);
  }

  isControlled = (name) =>
    !this.quorumLostAt && this.segments.find((segment) => segment.name === name).owner !== '';

  /** Kills a node. The server closes its sockets. */
  fail(name) {
    Object.assign(this.nodeOf(name), { up: false, since: Date.now() });
    const up = this.nodes.filter((node) => node.up);
    if (this.leader === name) {
      this.leader = '';
      if (up.length > 1) setTimeout(() => this.elect(up[0].name), ELECTION_MS);
    }
    if (up.length > 1) this.failOver(name);
    // Without a quorum, no new owner can be assigned.
    else this.quorumLostAt ??= Date.now();
    this.onChange();
  }

  /** Moves a dead node's segments to another node. */
  failOver(name) {
    for (const segment of this.segments.filter(({ owner }) => owner === name)) {
      const now = Date.now();
      Object.assign(segment, {
        owner: '',
        lost: { by: name, at: now },
        since: now,
        cause: GrantCause.SESSION_EXPIRED,
      });
      setTimeout(
        () => this.move(segment, this.successorOf(name), GrantCause.SESSION_EXPIRED),
        TAKEOVER_MS,
      );
    }
  }

  heal(name) {
    if (!this.nodeOf(name).up) Object.assign(this.nodeOf(name), { up: true, since: Date.now() });
    const up = this.nodes.filter((node) => node.up);
    if (this.quorumLostAt && up.length > 1) {
      this.quorumLostAt = undefined;
      for (const dead of this.nodes.filter((node) => !node.up)) this.failOver(dead.name);
    }
    if (!this.leader && up.length > 1) setTimeout(() => this.elect(up[0].name), ELECTION_MS);
    this.failBack(name);
    this.onChange();
  }

  nodeOf = (name) => this.nodes.find((node) => node.name === name);

  /** Returns the node that takes over this node's segments: the last eligible one. */
  successorOf = (name) =>
    this.nodes.findLast((node) => node.up && !node.isDraining && node.name !== name)?.name;

  failBack(name) {
    if (this.nodeOf(name).isDraining) return;
    const displacedSegments = this.segments.filter(
      ({ home, owner }) => home === name && owner !== name,
    );
    for (const segment of displacedSegments)
      setTimeout(() => this.move(segment, name, GrantCause.HOME_RETURN), TAKEOVER_MS);
  }

  /**
   * Hands a node's segments over one at a time. Returns the segments that it still owns, or an
   * error.
   */
  drain({ node: name, actor, reason }) {
    const left = this.segments.filter(({ owner }) => owner === name);
    if (left.length > 0 && !this.successorOf(name))
      return refused(
        'LAB4014',
        `${name} is the only node that can own ${left.map((each) => each.name).join(', ')}`,
        'Start another node.',
      );
    this.nodeOf(name).isDraining = true;
    this.audit.record({
      actor,
      action: 'drain',
      target: name,
      detail: 'hands over its segments',
      reason,
    });
    left.forEach((segment, i) => {
      segment.successor = this.successorOf(name);
      setTimeout(
        () => this.move(segment, segment.successor, GrantCause.DRAINED),
        HAND_OVER_MS * (i + 1),
      );
    });
    this.onChange();
    return { left: left.map((each) => each.name) };
  }

  undrain({ node: name, actor, reason }) {
    this.nodeOf(name).isDraining = false;
    this.audit.record({
      actor,
      action: 'drain',
      target: name,
      detail: 'takes segments again',
      reason,
    });
    this.failBack(name);
    this.onChange();
  }

  elect(name) {
    Object.assign(this, { leader: name, term: this.term + 1 });
    this.onChange();
  }

  move(segment, owner, cause) {
    if (!owner || segment.owner === owner) return;
    const { by: from, at: began } = segment.lost ?? { by: segment.owner, at: Date.now() };
    Object.assign(segment, {
      owner,
      epoch: segment.epoch + 1n,
      lost: undefined,
      successor: '',
      since: Date.now(),
      cause,
    });
    this.audit.record({
      actor: 'labkeeper',
      action: 'ownership',
      target: segment.name,
      detail: `${from} -> ${owner} (epoch ${segment.epoch}): it was moved`,
    });
    const assignedMs = BigInt(Date.now() - began);
    const takeover = {
      segment: segment.name,
      from,
      to: owner,
      epoch: segment.epoch,
      cause,
      beganUnixMs: BigInt(began),
      assignedMs,
    };
    this.takeovers = [takeover, ...this.takeovers].slice(0, TAKEOVERS_MAX);
    setTimeout(() => this.enableControl(takeover), READ_MS);
    this.onChange();
  }

  enableControl(takeover) {
    const after = (ms) => takeover.assignedMs + BigInt(ms);
    const devices = this.devicesOf(takeover.segment);
    const steps = {
      endedMs: after(0),
      connectedMs: after(CONNECT_MS),
      readMs: after(READ_MS),
      enabledMs: after(READ_MS),
    };
    Object.assign(takeover, steps, { devices, devicesReached: devices });
    const { segment, from, to, epoch, enabledMs, assignedMs } = takeover;
    const detail = `${from} -> ${to} (epoch ${epoch}): it was moved; in control again after ${enabledMs} ms: assigned +${assignedMs}`;
    this.audit.record({ actor: 'labkeeper', action: 'takeover', target: segment, detail });
    this.onChange();
  }

  devicesOf = (segment) =>
    new Set(
      this.lab.tags
        .map(({ device }) => device)
        .filter((device) => device.startsWith(`${segment}/`)),
    ).size;

  /** Returns the reasons for and against each node as the owner of a segment. */
  placement({ owner, home }) {
    const why = ({ name, up, isDraining }) =>
      !up
        ? 'has no session'
        : isDraining
          ? 'is being drained'
          : name === owner
            ? 'owns it'
            : name === home
              ? 'is its home'
              : 'can take it';
    return {
      choice: owner,
      candidates: this.nodes.map((node) => ({
        node: node.name,
        eligible: node.up && !node.isDraining,
        why: why(node),
      })),
    };
  }

  status(answeredBy, why = false) {
    const rate = (name) =>
      this.lab.tags.filter(({ device }) => this.ownerOf(device) === name).length * (1000 / POLL_MS);
    return create(GetClusterStatusResponseSchema, {
      leader: this.leader,
      term: BigInt(this.term),
      answeredBy,
      siteName: SITE_NAME,
      siteVersion: 3n,
      siteId: 'mock',
      initialised: true,
      voters: NAMES,
      mayLose: Math.max(0, this.nodes.filter(({ up }) => up).length - 2),
      nodes: this.nodes.map(({ name, url, up, since, isDraining }, i) => ({
        name,
        id: BigInt(i + 1),
        http: url,
        grpc: `${name}:7600`,
        role: !up
          ? NodeRole.UNREACHABLE
          : name === this.leader
            ? NodeRole.LEADER
            : NodeRole.FOLLOWER,
        reach: ['*'],
        version: up ? '0.1.0' : '',
        appliedIndex: up ? this.index : 0n,
        samplesPerS: up ? rate(name) : 0,
        uptimeMs: up ? BigInt(Date.now() - since) : 0n,
        session: {
          id: BigInt(i + 1),
          alive: up,
          sinceUnixMs: BigInt(since),
          renewedUnixMs: BigInt(up ? (this.quorumLostAt ?? Date.now()) : since),
        },
        draining: isDraining,
        ...(up && {
          clockAheadMs: [0, 2.3, -0.4][i],
          disk: { freeBytes: BigInt(181 + 7 * i) * 10n ** 9n, totalBytes: 250n * 10n ** 9n },
        }),
        roundTripMs: up && name !== this.leader ? 0.4 : undefined,
      })),
      segments: this.segments.map((segment) => {
        const { name, home, owner, epoch, successor, cause, since } = segment;
        const devices = this.devicesOf(name);
        return {
          ...{ name, home, owner, epoch, successor, cause, devices, rungs: { F1: devices } },
          leaseRemainingMs:
            owner && !this.quorumLostAt ? BigInt(LEASE_MS - (Date.now() % RENEW_MS)) : undefined,
          devicesOnline: owner ? devices : 0,
          sinceUnixMs: BigInt(since),
          held: this.heldIn(segment),
          placement: why ? this.placement(segment) : undefined,
        };
      }),
      takeovers: this.takeovers,
    });
  }

  heldIn({ name }) {
    const held = this.lab.tags.filter(
      ({ device, dangerous }) => dangerous && device.startsWith(`${name}/`) && this.isAway(device),
    );
    return held.map(({ tag }) => ({ tag, hold: { reason: TagHoldReason.DANGEROUS } }));
  }

  /**
   * Checks whether a node other than its home owns the device. Dangerous tags are then held until a
   * user confirms.
   */
  isAway = (device) =>
    this.segments.some(
      ({ name, owner, home }) => name === device.split('/')[0] && owner !== '' && owner !== home,
    );

  ownerOf = (device) => this.segments.find(({ name }) => name === device.split('/')[0]).owner;

  /** Accepts a command as a node would, and returns its state after the commit. */
  set(request) {
    const known = this.commands.get(request.id);
    if (known) return known;
    const now = Date.now();
    const tag = this.lab.byName.get(request.tag);
    const isAction = tag?.action !== undefined;
    const error = this.validate(request);
    const revision = isAction ? 0n : (this.setpoints.get(request.tag)?.revision ?? 0n) + 1n;
    const command = create(CommandSchema, {
      id: request.id,
      tag: request.tag,
      value: request.value,
      actor: request.actor,
      reason: request.reason,
      deadlineUnixMs: request.deadlineUnixMs,
      revision: error ? 0n : revision,
      kind: isAction ? CommandKind.ACTION : CommandKind.SETPOINT,
      logIndex: ++this.index,
      steps: [{ state: CommandState.VALIDATED, timeUnixNs: ns(now) }],
      ...(error && { error }),
    });
    this.commands.set(command.id, command);
    const [from, to] = [this.setpoints.get(request.tag)?.value, request.value].map((value) =>
      String(value?.kind.value ?? 'unset'),
    );
    const operation = {
      actor: request.actor,
      action: 'setpoint',
      target: request.tag,
      reason: request.reason,
      commandId: request.id,
    };
    // prettier-ignore
    this.audit.record(error ? { ...operation, detail: error.message, refused: error.code } : { ...operation, detail: `${from} -> ${to}`, before: from, after: to });
    this.setState(command, error ? CommandState.REJECTED : CommandState.COMMITTED);
    if (error) return command;
    if (!isAction) this.setpoints.set(command.tag, command);
    const after = (ms, run) =>
      setTimeout(() => command.state !== CommandState.CANCELLED && run(), ms);
    after(DISPATCH_MS, () => {
      this.setState(
        Object.assign(command, { owner: this.ownerOf(request.tag) }),
        CommandState.DISPATCHED,
      );
      if (tag.rampPerS) this.operate.ramp(command, tag);
    });
    if (tag.rampPerS) return command;
    after(350, () => this.writeToDevice(command));
    if (!isAction) after(900, () => this.setState(command, CommandState.VERIFIED));
    return command;
  }

  /** Cancels a command that has not started. */
  cancel({ id, actor }) {
    const command = this.commands.get(id);
    if (command?.state !== CommandState.COMMITTED)
      return { error: refused('LAB3024', `command ${id} was begun`, 'See what became of it.') };
    command.error = {
      $typeName: 'labkeeper.v1.Error',
      ...refused('LAB3016', `withdrawn by ${actor}`, ''),
    };
    command.failure = create(CommandFailureSchema, { stoppedBy: actor });
    this.setState(command, CommandState.CANCELLED);
    return { command };
  }

  /** Makes the current value of a stopped ramp its setpoint. */
  stopAt(command, tag) {
    const value = { $typeName: 'labkeeper.v1.Value', kind: kindOf(tag) };
    command.error = { $typeName: 'labkeeper.v1.Error', ...refused('LAB3016', 'stopped', '') };
    command.failure = create(CommandFailureSchema, { stoppedBy: 'operator' });
    this.setState(command, CommandState.CANCELLED);
    const adopted = create(CommandSchema, {
      ...command,
      value,
      error: undefined,
      revision: command.revision + 1n,
      state: CommandState.VERIFIED,
    });
    this.setpoints.set(tag.tag, adopted);
    this.operate.ramps.get(tag.tag).command = adopted;
  }

  validate(request) {
    const { tag, value, expectedRevision } = request;
    const known = this.lab.byName.get(tag);
    const revision = this.setpoints.get(tag)?.revision ?? 0n;
    if (!known)
      return refused(
        'LAB3001',
        `${tag} is not a tag of this site`,
        'Look at the names with `labkeeper get`.',
      );
    if (known.access === Access.READ)
      return refused('LAB3002', `${tag} can only be read`, 'Choose a tag with access "rw".');
    const refusal = this.operate.refusal(known, request);
    if (refusal) return refusal;
    if (expectedRevision !== undefined && expectedRevision !== revision)
      return refused(
        'LAB3007',
        `the setpoint of ${tag} has revision ${revision}, not ${expectedRevision}`,
        'Look at the present setpoint, then decide again.',
      );
    const { limits } = known;
    if (limits && (Number(value.kind.value) < limits.min || Number(value.kind.value) > limits.max))
      return refused(
        'LAB3005',
        `${value.kind.value} is outside ${limits.min} to ${limits.max} ${known.unit}`,
        'Choose a value within the limits.',
      );
    return undefined;
  }

  writeToDevice(command) {
    const { case: kind, value } = command.value.kind;
    const { action, device } = this.lab.byName.get(command.tag);
    if (action) this.lab.byName.get(`${device}/${action.probe}`).value += 1;
    else this.lab.write(command.tag, kind === 'text' ? value : Number(value));
    this.setState(command, CommandState.WRITTEN);
  }

  setState(command, state) {
    command.state = state;
    command.steps.push({
      $typeName: 'labkeeper.v1.CommandStep',
      state,
      timeUnixNs: ns(Date.now()),
    });
    this.onCommand(command);
  }
}
