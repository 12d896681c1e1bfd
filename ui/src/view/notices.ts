// The notices about the connection, the session and replay. This module does no I/O.

import type { Flow } from '../command/flow';
import { isFinished, nameOf } from '../command/progress';
import { formatClock, formatDate, formatSpan, formatZonedClock } from '../format/time';
import type { WhoAmIResponse } from '../gen/labkeeper/v1/access_pb.js';
import { ELECTION_MS_MAX, type LinkView } from '../live/link-view';
import { DAY } from './windows';

export interface Notice {
  /** `urgent` interrupts a screen reader, the others do not. */
  kind: 'info' | 'warning' | 'urgent';
  id:
    | 'lost'
    | 'no-leader'
    | 'no-node'
    | 'switched'
    | 'origin'
    | 'past'
    | 'version'
    | 'relay'
    | 'open'
    | 'remote'
    | 'idle'
    | 'ending'
    | 'outdated'
    | 'trust';
  title: string;
  detail: string;
  /** A link to the remedy. */
  link?: { url: string; text: string };
}

/**
 * How long a leader change is shown, in ms. This is long enough for an operator to walk to the
 * screen.
 */
export const LEADER_CHANGE_NOTICE_MS = 30_000;
/**
 * How long before a session expires the warning appears, in ms. This is long enough for a user to
 * come back from the next room.
 */
const EXPIRY_WARNING_MS = 120_000;
/** No notice is shown for a first connection that takes less than this, in ms. */
const FIRST_CONNECT_GRACE_MS = 1_500;

/**
 * Returns the notices about the connection. `now` is the view's monotonic time, and `valuesAt` is
 * the formatted time of the newest value.
 */
export function noticesOf(view: LinkView, now: number, valuesAt: string): Notice[] {
  return [
    linkNotice(view, valuesAt),
    originNotice(view),
    relayNotice(view),
    switchNotice(view, now),
  ].filter((notice) => notice !== undefined);
}

/** The notice during replay. Both times are UTC, in ms. */
export function replayNotice(ms: number, nowMs: number): Notice {
  const timeText = nowMs - ms < DAY ? formatClock(ms) : formatDate(ms);
  return {
    kind: 'info',
    id: 'past',
    title: `This is ${timeText}, not now.`,
    detail: 'All pages show that time, read-only.',
  };
}

/** The notice that the leader's version has changed since the UI was loaded. */
export function versionNotice(version: string): Notice {
  return {
    kind: 'info',
    id: 'version',
    title: `The leader runs ${version} now.`,
    detail: 'Reload this page when convenient.',
  };
}

/**
 * The notice that displayed data could not be updated. Each sentence names some data and its time.
 */
export function outdatedNotice(sentences: Iterable<string>): Notice {
  return {
    kind: 'warning',
    id: 'outdated',
    title: 'An update failed.',
    detail: `${[...new Set(sentences)].join(' ')} Retrying.`,
  };
}

export const NO_AUTH_NOTICE: Notice = {
  kind: 'warning',
  id: 'open',
  title: 'Authentication is off.',
  detail:
    'Anyone who can reach a node can control every device under any name. See docs/guides/secure.md.',
};

/** The notice for the remote view. `valuesAt` is the formatted time of the newest value. */
export function remoteNotice(valuesAt: string): Notice {
  return {
    kind: 'info',
    id: 'remote',
    title: 'Telemetry only',
    detail: valuesAt && `As of ${valuesAt}.`,
  };
}

/**
 * Returns a notice if the session or token expires within two minutes of `nowMs` (site time, UTC).
 */
export function expiryNotice(
  { endsUnixMs, endsAtLastUnixMs }: WhoAmIResponse,
  nowMs: number,
): Notice | undefined {
  const leftMs = Number(endsUnixMs) - nowMs;
  if (endsUnixMs === 0n || leftMs > EXPIRY_WARNING_MS) return undefined;
  const title = `You will be logged out at ${formatZonedClock(Number(endsUnixMs))}.`;
  return {
    kind: 'warning',
    id: endsUnixMs < endsAtLastUnixMs ? 'idle' : 'ending',
    title,
    detail: 'Values and alarms will stop updating.',
  };
}

/**
 * The notice that the browser connects to only one node. This happens after a certificate warning
 * was bypassed, and browsers do not report the cause.
 */
export function trustNotice(fingerprint: string): Notice {
  return {
    kind: 'warning',
    id: 'trust',
    title: 'This browser reaches only one node, so it cannot fail over.',
    detail: 'If it showed a certificate warning, make it trust',
    link: { url: 'ca.crt', text: `the site’s certificate, ${fingerprint}` },
  };
}

/**
 * Summarizes the states of this tab's commands that were in flight during an outage. Empty if there
 * were none.
 */
export function describeRechecked(
  flows: Iterable<Flow>,
  { lostMs, outageMs }: { lostMs: number; outageMs: number },
): string {
  const states = [...flows].flatMap((flow) => {
    if (flow.stage !== 'sent' || flow.requestedMs > lostMs + outageMs) return [];
    const { command, request, isVerified } = flow;
    if (!command) return request.deadlineUnixMs < lostMs ? [] : ['unknown'];
    const wasFinished =
      isFinished(command, isVerified) &&
      command.steps.every(({ timeUnixNs }) => timeUnixNs / 1_000_000n < lostMs);
    return wasFinished ? [] : [nameOf(command.state)];
  });
  return states.length === 0
    ? ''
    : `${states.length} ${states.length > 1 ? 'commands' : 'command'} re-checked: ${[...new Set(states)].join(', ')}.`;
}

function linkNotice(view: LinkView, valuesAt: string): Notice | undefined {
  const { phase, node, sinceMs, reachable, known } = view;
  if (phase === 'live' || (phase === 'connecting' && sinceMs < FIRST_CONNECT_GRACE_MS))
    return undefined;
  const values = valuesAt
    ? `Values as of ${valuesAt}, writing is disabled.`
    : 'Writing is disabled.';
  if (view.removedUrl && sinceMs > ELECTION_MS_MAX) {
    return {
      kind: 'urgent',
      id: 'no-node',
      title: `The node at ${view.removedUrl} was removed from the site`,
      detail: `${values} Open the address of another node.`,
    };
  }
  if (reachable === 0 && (phase === 'connecting' || sinceMs > ELECTION_MS_MAX)) {
    return {
      kind: 'urgent',
      id: 'no-node',
      title: `No node responds (${formatSpan(sinceMs)})`,
      detail: `${values} Still trying all ${known}.`,
    };
  }
  if (phase === 'connecting' || sinceMs > ELECTION_MS_MAX) {
    return {
      kind: 'urgent',
      id: 'no-leader',
      title: `No leader: ${reachable} of ${known} nodes reachable`,
      detail: values,
    };
  }
  return {
    kind: 'warning',
    id: 'lost',
    title: `Lost ${node}`,
    detail: `Looking for the leader (${formatSpan(sinceMs)}). ${values}`,
  };
}

function originNotice({ originDown, phase, node, via, url }: LinkView): Notice | undefined {
  if (!originDown || phase !== 'live') return undefined;
  return {
    kind: 'warning',
    id: 'origin',
    title: `This page came from ${originDown}, which is not responding`,
    detail: 'It keeps working. Before reloading it,',
    link: { url, text: `open it on ${via || node}` },
  };
}

function relayNotice({ phase, node, via }: LinkView): Notice | undefined {
  if (!via || phase !== 'live') return undefined;
  return {
    kind: 'warning',
    id: 'relay',
    title: `This browser cannot reach ${node}`,
    detail: `Everything goes through ${via}. See Cluster for possible causes.`,
  };
}

function switchNotice({ switched, phase }: LinkView, now: number): Notice | undefined {
  if (!switched || phase !== 'live' || now - switched.at > LEADER_CHANGE_NOTICE_MS)
    return undefined;
  const { from, to, outageMs } = switched;
  const title = from === to ? `Back on ${to}` : `Now on ${to}`;
  return {
    kind: 'info',
    id: 'switched',
    title,
    detail: `${from} was lost; live again after ${formatSpan(outageMs)}.`,
  };
}
