// Checks permissions against the table that the nodes use (`proto/rights.json`). The result only
// disables controls; the site enforces access. This module does no I/O.

import table from '../../../proto/rights.json';
import { covers } from '../command/control';
import type { Site } from '../gen/labkeeper/v1/site_pb.js';

export type Call = keyof typeof table.calls;

/**
 * A placeholder path for harmless calls, which the user may make if they have the permission in any
 * scope.
 */
export const ANYWHERE = '*';

const ROLES: Record<string, readonly string[] | undefined> = table.roles;

/**
 * Returns the paths that a permission is checked on. An interlock's alarm belongs to all its tags,
 * and a system alarm to the whole site.
 */
function targetsOf(path: string, site: Pick<Site, 'interlocks'> | undefined): readonly string[] {
  const [first, name = ''] = path.split('/');
  return first === 'system'
    ? ['']
    : (first === 'interlock' && site?.interlocks[name]?.tags) || [path];
}

/**
 * Returns why the grants do not allow a call, or undefined if they do. The permission is required
 * on each of `paths`, which begin with "segment/device". Without paths, it is required on the whole
 * site.
 */
export function denialReason(
  grants: readonly string[],
  call: Call,
  paths: readonly string[],
  site?: Pick<Site, 'groups' | 'interlocks'>,
): string | undefined {
  const { needs, on } = table.calls[call] as { needs: string; on?: string };
  if (on !== 'site' && on !== 'target') return undefined;
  const isAllowed = (path: string) =>
    grants.some((grant) => {
      const [role = '', scope] = grant.split('@');
      return (
        (ROLES[role] ?? [role]).includes(needs) &&
        (!scope || path === ANYWHERE || covers(scope, path, site))
      );
    });
  const path = (
    on === 'target' && paths.length > 0 ? paths.flatMap((each) => targetsOf(each, site)) : ['']
  ).find((each) => !isAllowed(each));
  if (path === undefined) return undefined;
  const neededRole = Object.keys(ROLES).find((name) => ROLES[name]?.includes(needs));
  const [segment, device] = path.split('/');
  return `Needs the role ${neededRole}${path === ANYWHERE ? '' : ` for ${device || segment || 'the whole site'}`}. You have: ${grants.join(', ') || 'none'}.`;
}
