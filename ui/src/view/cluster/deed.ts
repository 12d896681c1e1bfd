// What will happen if a node is drained, let back in, made the leader or removed, or the site's level is raised: in sentences. Pure.

import { formatSpan } from '../../format/time';
import { type GetClusterStatusResponse, GrantCause, NodeRole, type SegmentStatus } from '../../gen/labkeeper/v1/cluster_pb.js';

export type Deed = 'drain' | 'undrain' | 'lead' | 'remove' | 'raise';

export interface Outlook {
  sentences: readonly string[];
  /** Whether the site will do it. */
  isPossible: boolean;
}

/** Hand-overs that waited for no lease: what the next one will take. */
const PLANNED: readonly GrantCause[] = [GrantCause.DRAINED, GrantCause.SESSION_ENDED, GrantCause.HOME_RETURN];

const all = new Intl.ListFormat('en-GB', { type: 'conjunction' });
const any = new Intl.ListFormat('en-GB', { type: 'disjunction' });

export function titleOf(deed: Deed, node: string): string {
  return {
    drain: `Drain ${node}`,
    undrain: `Undrain ${node}`,
    lead: `Let ${node} lead`,
    remove: `Remove ${node}`,
    raise: 'Raise the site’s level',
  }[deed];
}

/** `cluster` says of each segment what speaks for and against each node. */
export function outlookOf(deed: Deed, name: string, cluster: GetClusterStatusResponse): Outlook {
  if (deed === 'drain') return drainOf(name, cluster);
  if (deed === 'remove') return removalOf(name, cluster);
  if (deed === 'raise') return raiseOf(cluster);
  if (deed === 'lead')
    return { sentences: [`${name} leads from then on. Who drives which segment stays, and this page follows.`], isPossible: true };
  const back = cluster.segments.filter(({ home, owner }) => home === name && owner !== name);
  const returns = back.length > 0 ? `${namesOf(back)} ${come(back)} home, ${takes(cluster)}.` : 'No segment is at home there and away.';
  return { sentences: [`${name} may own segments again.`, returns], isPossible: true };
}

function removalOf(name: string, { nodes, segments }: GetClusterStatusResponse): Outlook {
  const owned = segments.filter(({ owner }) => owner === name);
  if (owned.length > 0) return { sentences: [`${name} drives ${namesOf(owned)}: drain it first.`], isPossible: false };
  const left = nodes.filter((node) => node.name !== name);
  const silent = left.filter(({ role }) => role === NodeRole.UNREACHABLE).map((node) => node.name);
  if (silent.length * 2 >= left.length)
    return { sentences: [`Too few would be left that answer: first start or remove ${all.format(silent)}.`], isPossible: false };
  const frail = left.length < 3 ? ['With fewer than three nodes, the site stands still when its leader is lost.'] : [];
  return { sentences: [`${name} leaves the site for good. It can come back only as a new node.`, ...frail], isPossible: true };
}

function raiseOf({ nodes, newestLevel }: GetClusterStatusResponse): Outlook {
  const old = nodes.filter(({ level }) => level < newestLevel).map(({ name }) => name);
  if (old.length > 0) return { sentences: [`First start or upgrade ${all.format(old)}.`], isPossible: false };
  return { sentences: [`The site goes to level ${newestLevel} for good: older versions then refuse the nodes’ data.`], isPossible: true };
}

function drainOf(name: string, cluster: GetClusterStatusResponse): Outlook {
  const owned = cluster.segments.filter(({ owner }) => owner === name);
  const heirs = (segment: SegmentStatus) =>
    (segment.placement?.candidates ?? []).filter(({ node, eligible }) => eligible && node !== name).map(({ node }) => node);
  const stuck = owned.filter((segment) => heirs(segment).length === 0);
  if (stuck.length > 0) {
    const why = (segment: SegmentStatus) =>
      (segment.placement?.candidates ?? []).flatMap((one) => (one.node === name ? [] : [`${one.node} ${one.why}`])).join(', ');
    const reasons = stuck.map((segment) => `${segment.name} (${why(segment) || 'there is no other node'})`);
    return { sentences: [`Nobody else can drive ${all.format(reasons)}.`], isPossible: false };
  }
  const toOf = (segment: SegmentStatus) => any.format(heirs(segment));
  const moves = [...new Set(owned.map(toOf))].map((to) => {
    const together = owned.filter((segment) => toOf(segment) === to);
    return `${namesOf(together)} ${together.length > 1 ? 'move' : 'moves'} to ${to}, ${takes(cluster)}.`;
  });
  const leads = cluster.leader === name ? ['It goes on leading: let another node lead before you switch it off.'] : [];
  const sentences = [...(moves.length > 0 ? moves : ['It drives nothing now.']), 'It gets no segments until it is undrained.', ...leads];
  return { sentences, isPossible: true };
}

const namesOf = (segments: readonly SegmentStatus[]) => all.format(segments.map(({ name }) => name));
const come = (segments: readonly SegmentStatus[]) => (segments.length > 1 ? 'come' : 'comes');

/** How long nobody drives each segment meanwhile, as the last hand-overs took. */
function takes({ takeovers }: GetClusterStatusResponse): string {
  const known = takeovers.flatMap(({ cause, enabledMs }) =>
    enabledMs !== undefined && PLANNED.includes(cause) ? [Number(enabledMs)] : [],
  );
  return known.length > 0 ? `about ${formatSpan(Math.max(...known))} each` : 'and nobody drives them for a moment';
}
