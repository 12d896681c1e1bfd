// What the strip below the top bar says, if anything. It takes rows of its own and covers nothing: a click meant for a button must
// never land on a notice. Pure.

import type { Flow } from '../command/deed';
import { isOver, nameOf } from '../command/progress';
import { formatClock, formatDate, formatSpan } from '../format/time';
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
    | 'trust';
  title: string;
  detail: string;
  /** What helps. */
  link?: { url: string; text: string };
}

/** How long a switch is shown, in ms: time to walk to the screen. */
export const SWITCHED_MS = 30_000;
/** How long before its end a session is warned of, in ms: time to come back from the next room. */
const WARNED_MS = 120_000;
/** The page says nothing about a first connection that takes a moment. */
const FIRST_MS_MAX = 1_500;

/** `now` is the monotonic time that the view was made at; `valuesAt` the UTC time of the newest value, as text. */
export function noticesOf(view: LinkView, now: number, valuesAt: string): Notice[] {
  return [linkNotice(view, valuesAt), originNotice(view), relayNotice(view), switchNotice(view, now)].filter(
    (notice) => notice !== undefined,
  );
}

/** That the pages show a past moment (UTC, ms, as `nowMs` is). */
export function pastNotice(ms: number, nowMs: number): Notice {
  const when = nowMs - ms < DAY ? formatClock(ms) : formatDate(ms);
  return { kind: 'info', id: 'past', title: `This is ${when}, not now.`, detail: 'All pages show it; nothing can be done.' };
}

/** That the nodes run another version than the one that this page came with. */
export function versionNotice(version: string): Notice {
  return { kind: 'info', id: 'version', title: `The leader runs ${version} now.`, detail: 'Reload this page when it suits you.' };
}

export const OPEN: Notice = {
  kind: 'warning',
  id: 'open',
  title: 'This site is open.',
  detail: 'Whoever reaches a node drives every device, under any name. docs/security.md says how to close it.',
};

/** That this is the remote view; `valuesAt` as above. */
export function remoteNotice(valuesAt: string): Notice {
  return { kind: 'info', id: 'remote', title: 'Telemetry only', detail: valuesAt && `As of ${valuesAt}.` };
}

/** That a session or token ends within two minutes of `nowMs` (UTC at the site). */
export function endNotice({ endsUnixMs, endsAtLastUnixMs }: WhoAmIResponse, nowMs: number): Notice | undefined {
  const leftMs = Number(endsUnixMs) - nowMs;
  if (endsUnixMs === 0n || leftMs > WARNED_MS) return undefined;
  const title = `You are logged out at ${formatClock(Number(endsUnixMs))} UTC.`;
  return { kind: 'warning', id: endsUnixMs < endsAtLastUnixMs ? 'idle' : 'ending', title, detail: 'No values or alarms come after that.' };
}

/** That the browser opens sockets to this node alone, as it does when a warning was clicked away. It tells no page why. */
export function trustNotice(fingerprint: string): Notice {
  return {
    kind: 'warning',
    id: 'trust',
    title: 'This browser reaches one node only, and the page stops with it.',
    detail: 'If it has warned of this page, have it trust',
    link: { url: 'ca.crt', text: `the site’s certificate, ${fingerprint}` },
  };
}

/** What has become of this page's commands that were under way while it had no leader; empty if none was. */
export function recheckedOf(flows: Iterable<Flow>, { lostMs, outageMs }: { lostMs: number; outageMs: number }): string {
  const states = [...flows].flatMap((flow) => {
    if (flow.stage !== 'sent' || flow.requestedMs > lostMs + outageMs) return [];
    const { command, request, isVerified } = flow;
    if (!command) return request.deadlineUnixMs < lostMs ? [] : ['not known'];
    const wasOver = isOver(command, isVerified) && command.steps.every(({ timeUnixNs }) => timeUnixNs / 1_000_000n < lostMs);
    return wasOver ? [] : [nameOf(command.state)];
  });
  return states.length === 0
    ? ''
    : `${states.length} ${states.length > 1 ? 'commands' : 'command'} re-checked: ${[...new Set(states)].join(', ')}.`;
}

function linkNotice(view: LinkView, valuesAt: string): Notice | undefined {
  const { phase, node, sinceMs, reachable, known } = view;
  if (phase === 'live' || (phase === 'connecting' && sinceMs < FIRST_MS_MAX)) return undefined;
  const values = valuesAt ? `Values as of ${valuesAt}, writing is off.` : 'Writing is off.';
  if (reachable === 0 && (phase === 'connecting' || sinceMs > ELECTION_MS_MAX)) {
    return {
      kind: 'urgent',
      id: 'no-node',
      title: `No node answers (${formatSpan(sinceMs)})`,
      detail: `${values} Still trying all ${known}.`,
    };
  }
  if (phase === 'connecting' || sinceMs > ELECTION_MS_MAX) {
    return { kind: 'urgent', id: 'no-leader', title: `No leader: ${reachable} of ${known} nodes reachable`, detail: values };
  }
  return { kind: 'warning', id: 'lost', title: `Lost ${node}`, detail: `Looking for the leader (${formatSpan(sinceMs)}). ${values}` };
}

function originNotice({ originDown, phase, node, via, url }: LinkView): Notice | undefined {
  if (!originDown || phase !== 'live') return undefined;
  return {
    kind: 'warning',
    id: 'origin',
    title: `This page came from ${originDown}, which does not answer`,
    detail: 'It keeps working. Before reloading it,',
    link: { url, text: `open it on ${via || node}` },
  };
}

function relayNotice({ phase, node, via }: LinkView): Notice | undefined {
  if (!via || phase !== 'live') return undefined;
  return {
    kind: 'warning',
    id: 'relay',
    title: `This browser does not reach ${node}`,
    detail: `Everything goes through ${via}. Cluster says why that may be.`,
  };
}

function switchNotice({ switched, phase }: LinkView, now: number): Notice | undefined {
  if (!switched || phase !== 'live' || now - switched.at > SWITCHED_MS) return undefined;
  const { from, to, term, outageMs } = switched;
  const title = from === to ? `Back on ${to} (term ${term})` : `Now on ${to} (term ${term})`;
  return { kind: 'info', id: 'switched', title, detail: `${from} was lost; live again after ${formatSpan(outageMs)}.` };
}
