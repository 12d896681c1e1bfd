import { create } from '@bufbuild/protobuf';
import { expect, it } from 'vitest';
import table from '../../../proto/rights.json';
import { SiteSchema } from '../gen/labkeeper/v1/site_pb.js';
import { isSecureUrl } from './secure-url';
import { ANYWHERE, type Call, denialReason } from './permissions';

const SITE = create(SiteSchema, {
  groups: { pumps: { devices: ['pump-1'] } },
  interlocks: { water: { tags: ['vacuum/pump-1/speed'] } },
});
const PUMP = 'vacuum/pump-1/speed';
const isAllowed = (grant: string, call: Call, ...paths: string[]) =>
  denialReason(grant.split(' '), call, paths, SITE) === undefined;

it('offers each role the operations that the permission table allows, only within its scope', () => {
  const calls = Object.entries(table.calls) as [Call, { needs: string; on?: string }][];
  const operations = calls.filter(([, { on }]) => on === 'site' || on === 'target');
  expect(operations.length).toBeGreaterThan(30);
  for (const [call, { needs, on }] of operations) {
    for (const [role, permissions] of Object.entries(table.roles)) {
      const found = ['', '@segment/vacuum', '@segment/cryo'].map((scope) =>
        isAllowed(role + scope, call, PUMP),
      );
      expect(found, `${role} ${call}`).toEqual([
        permissions.includes(needs),
        permissions.includes(needs) && on === 'target',
        false,
      ]);
    }
  }
});

it('limits a grant to its scope, and one permission does not imply another', () => {
  for (const scope of ['device/pump-1', 'group/pumps']) {
    expect(
      [PUMP, 'vacuum/pump-10/speed'].map((tag) =>
        isAllowed(`operate@${scope}`, 'SetSetpoint', tag),
      ),
    ).toEqual([true, false]);
  }
  const alarms = ['interlock/water/tripped', 'system/pump-1/lab-a'];
  expect(
    alarms.map((alarm) => isAllowed('operator@device/pump-1', 'AcknowledgeAlarm', alarm)),
  ).toEqual([true, false]);
  expect(isAllowed('operate', 'AcknowledgeAlarm', PUMP)).toBe(false);
  expect(isAllowed('operator@group/pumps', 'ResetInterlock', PUMP, 'cryo/chiller-1/flow')).toBe(
    false,
  );
  expect(
    isAllowed(
      'operator@group/pumps operate@segment/cryo',
      'ResetInterlock',
      PUMP,
      'cryo/chiller-1/flow',
    ),
  ).toBe(true);
  expect(
    ['operator@segment/cryo', 'acknowledge'].map((grant) =>
      isAllowed(grant, 'SetSetpoint', ANYWHERE),
    ),
  ).toEqual([true, false]);
});

it('sends secrets only over TLS or to the local host', () => {
  const secure = [
    'https://lab-a:7680',
    'http://127.0.0.1:7680',
    'http://localhost/lab',
    'http://[::1]:1',
  ];
  const insecure = [
    'http://lab-a:7680',
    'http://127.0.0.1.example',
    'http://localhost.example:1',
    'http://lab/https:',
  ];
  expect([...secure, ...insecure].filter(isSecureUrl)).toEqual(secure);
});
