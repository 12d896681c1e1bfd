// The forms for managing users and tokens: their fields, and the request that each sends.

import { parseNumber } from '../../format/parse-number';
import type { AuthApi } from '../../api/auth';
import { Refusal } from '../../api/nodes';
import type { PersonStatus, TokenStatus } from '../../gen/labkeeper/v1/access_pb.js';
import type { OidcGroup } from '../../gen/labkeeper/v1/oidc_pb.js';
import { type Field, NAME, PASSWORD } from '../access/Form.svelte';
import { DAY } from '../windows';
import { grantsCheck } from './grants';

export interface FormSpec {
  /** The button's label, and the rest of the heading. */
  verb: string;
  subject: string;
  /** A note that is shown above the fields. */
  note: string;
  fields: Field[];
  send(
    auth: AuthApi,
    field: (name: string) => string,
    common: { id: string; reason: string },
    /** A time before the form's values were read: UTC, ms. */
    readMs: number,
  ): Promise<object>;
}

/** Throws a validation error. */
function invalid(message: string): never {
  throw new Refusal(400, { message });
}

const GRANTS: Field = {
  name: 'grants',
  label: 'Grants',
  hint: 'operator@segment/cryo, acknowledge',
};
const ROLES_NOTE =
  'Roles are viewer, operator, engineer and admin; @segment/…, @device/… or @group/… narrows one.';
const NEW_PASSWORD_FIELDS: Field[] = [
  { name: 'new', label: 'New password', kind: 'new-password', hint: '10 characters or more' },
  { name: 'again', label: 'Repeat password', kind: 'new-password' },
];
const REVOCATION_NOTE = 'All sessions and tokens of this user end at once.';

const grantsOf = (field: (name: string) => string) => field('grants').match(/[^\s,;]+/g) ?? [];
const passwordOf = (field: (name: string) => string) =>
  field('new') === field('again') ? field('new') : invalid('The two passwords differ.');
const form = (
  verb: string,
  subject: string,
  note: string,
  fields: Field[],
  send: FormSpec['send'],
): FormSpec => ({
  verb,
  subject,
  note,
  fields,
  send,
});

export const ADD = form(
  'Add a user',
  '',
  ROLES_NOTE,
  [NAME, GRANTS, ...NEW_PASSWORD_FIELDS],
  (auth, field, common) =>
    auth.addUser({
      ...common,
      name: field('name').trim(),
      grants: grantsOf(field),
      password: passwordOf(field),
    }),
);

export const OWN_PASSWORD = form(
  'Change your password',
  '',
  'Your other sessions end.',
  [PASSWORD, ...NEW_PASSWORD_FIELDS],
  (auth, field, common) =>
    auth.setPassword({ ...common, oldPassword: field('password'), password: passwordOf(field) }),
);

function changeUserGrants(name: string, shown: readonly string[]): FormSpec['send'] {
  const check = grantsCheck(shown);
  return async (auth, field, common, readMs) => {
    const grants = grantsOf(field);
    await check(grants, {
      current: async () =>
        (await auth.listUsers()).find((user) => user.name === name)?.grants ?? [],
      authors: () => auth.authorsOf('person', name, readMs),
    });
    return auth.changeUser({ ...common, name, grants });
  };
}

function changeGroupGrants(group: string, shown: readonly string[]): FormSpec['send'] {
  const check = grantsCheck(shown);
  return async (auth, field, common, readMs) => {
    const grants = grantsOf(field);
    await check(grants, {
      current: async () =>
        (await auth.listGroups()).find(({ name }) => name === group)?.grants ?? [],
      authors: () => auth.authorsOf('access', 'oidc', readMs),
    });
    return auth.setGroup({ ...common, group, grants });
  };
}

export function userForms(
  { name, grants, disabled, source }: PersonStatus,
  isOwnSession: boolean,
): FormSpec[] {
  const isLocal = source === 'local';
  const localForms = [
    form(
      'Change grants',
      `of ${name}`,
      ROLES_NOTE,
      [{ ...GRANTS, value: grants.join(', ') }],
      changeUserGrants(name, grants),
    ),
    form(
      'Set password',
      `of ${name}`,
      'The sessions of this user end.',
      isOwnSession ? [PASSWORD, ...NEW_PASSWORD_FIELDS] : NEW_PASSWORD_FIELDS,
      (auth, field, common) =>
        auth.setPassword({
          ...common,
          name,
          oldPassword: isOwnSession ? field('password') : '',
          password: passwordOf(field),
        }),
    ),
  ];
  const removalNote = isLocal
    ? REVOCATION_NOTE
    : `${REVOCATION_NOTE} The next login adds the user again. To prevent that, disable the user.`;
  return [
    ...(isLocal ? localForms : []),
    form(
      disabled ? 'Enable' : 'Disable',
      name,
      disabled ? '' : REVOCATION_NOTE,
      [],
      (auth, _, common) => auth.changeUser({ ...common, name, disabled: !disabled }),
    ),
    form('Remove', name, removalNote, [], (auth, _, common) =>
      auth.removeUser({ ...common, name }),
    ),
  ];
}

export const ADD_GROUP = form(
  'Add a group',
  '',
  `Write the group exactly as the provider does. Its members get the grants at their next login. ${ROLES_NOTE}`,
  [{ name: 'group', label: 'Group' }, GRANTS],
  async (auth, field, common) => {
    const [group, grants] = [field('group').trim(), grantsOf(field)];
    const existing = (await auth.listGroups()).find(({ name }) => name === group);
    if (existing && existing.grants.join() !== grants.join())
      invalid(`This group already has ${existing.grants.join(', ')}. Use Change grants.`);
    return auth.setGroup({ ...common, group, grants });
  },
);

export function groupForms({ name: group, grants }: OidcGroup): FormSpec[] {
  return [
    form(
      'Change grants',
      `of ${group}`,
      ROLES_NOTE,
      [{ ...GRANTS, value: grants.join(', ') }],
      changeGroupGrants(group, grants),
    ),
    form('Remove', group, 'Its members lose these grants at once.', [], (auth, _, common) =>
      auth.setGroup({ ...common, group }),
    ),
  ];
}

/** Returns the form for creating a token. A site token outlives the user who created it. */
export function tokenForm(ofSite: boolean): FormSpec {
  const fields = [
    { name: 'label', label: 'Label', hint: 'night-scan' },
    ofSite ? GRANTS : { ...GRANTS, isOptional: true, hint: 'all of yours' },
    { name: 'days', label: 'Days', value: '90' },
  ];
  return form(
    ofSite ? 'Create a site token' : 'Create a token',
    '',
    ROLES_NOTE,
    fields,
    (auth, field, { reason }) => {
      const days = parseNumber(field('days')).number;
      if (!(days >= 1 && days <= 365)) invalid('A token lasts 1 to 365 days.');
      return auth.createToken({
        reason,
        ofSite,
        label: field('label').trim(),
        grants: grantsOf(field),
        validMs: BigInt(Math.round(days * DAY)),
      });
    },
  );
}

export function revokeForm({ tokenId, label, person }: TokenStatus): FormSpec {
  return form(
    'Revoke',
    label || `a session of ${person}`,
    'It ends at once, at every node.',
    [],
    (auth, _, common) => auth.revokeToken({ ...common, tokenId }),
  );
}
