// Goes through every key of the nodes' schema, and checks how the configuration forms present it.

import { isDeepStrictEqual } from 'node:util';
import { expect, test } from '@playwright/test';
import { groupsOf, keysOf, type Layout } from '../../ui/src/view/configure/keys';
import * as layouts from '../../ui/src/view/configure/layouts';
import {
  itemsOf,
  notationsOf,
  parseField,
  type Schema,
  textOf,
} from '../../ui/src/view/configure/schema';
import { TEXTS } from '../../ui/src/view/configure/texts';
import { getJson, isMock } from './nodes';

test.skip(isMock, 'The mock has no schema.');

interface Form {
  name: string;
  schema: Schema;
  layout: Layout;
}

/** Returns the form of each driver's devices and tags, of each type of alarm, and the others. */
async function allForms(): Promise<Form[]> {
  const { json } = await getJson<{ json: string }>('/api/v1/site/schema');
  const { definitions = {}, properties = {} } = JSON.parse(json) as Schema;
  const forms = [
    { name: 'route', schema: itemsOf(properties['notify']), layout: layouts.ROUTE_LAYOUT },
    { name: 'mail', schema: properties['mail'] ?? {}, layout: layouts.MAIL_LAYOUT },
  ];

  for (const [name, schema] of Object.entries(definitions)) {
    if (name.startsWith('alarm-'))
      forms.push({ name: 'alarm', schema, layout: layouts.ALARM_LAYOUT });
    if (!name.startsWith('device-')) continue;

    const tag = itemsOf(schema.properties?.['tags']);
    forms.push({ name: 'device', schema, layout: layouts.DEVICE_LAYOUT });
    forms.push({ name: 'tag', schema: tag, layout: layouts.TAG_LAYOUT });
  }
  return forms;
}

/** Returns the keys of a table, with those that only another notation of a key has. */
function allKeys(table: Schema, prefix = ''): { name: string; schema: Schema }[] {
  return keysOf(table).flatMap(({ name, schema }) => [
    { name: `${prefix}${name}`, schema },
    ...notationsOf(schema).flatMap((field) =>
      'schema' in field ? allKeys(field.schema, `${prefix}${name}.`) : [],
    ),
  ]);
}

async function shownKeys() {
  return (await allForms()).flatMap(({ name: form, schema, layout }) =>
    allKeys(schema)
      .filter(({ name }) => !layout.elsewhere.includes(name))
      .map((key) => ({ ...key, path: `${form}.${key.name}`, texts: TEXTS[form]?.[key.name] })),
  );
}

test('every key has a field, a label and a place in its form', async () => {
  const keys = await shownKeys();
  expect(keys.length).toBeGreaterThan(500);

  const lacking = keys.filter(({ texts, schema }) => !texts || notationsOf(schema).length === 0);
  expect([...new Set(lacking.map(({ path }) => path))]).toEqual([]);

  const unplaced = (await allForms()).flatMap(({ name: form, schema, layout }) =>
    groupsOf(schema, layout)
      .filter(({ title }) => title === 'Other')
      .flatMap(({ keys }) => keys.map(({ name }) => `${form}.${name}`)),
  );
  expect([...new Set(unplaced)]).toEqual([]);
});

test('every example is accepted by its field, and no hint is written for site.toml', async () => {
  const faults = new Set<string>();
  let tried = 0;

  for (const { path, schema, texts } of await shownKeys()) {
    const [label, hint = '', example] = texts ?? [''];
    if (/`|toml|"|\[|\{ /i.test(`${label} ${hint}`)) faults.add(`${path}: the hint has markup`);
    if (example === undefined) continue;

    // Only a field for typing shows the example.
    const key = path.split('.').at(-1) ?? '';
    const typed = notationsOf(schema).filter(({ kind }) => /^(text|list|map|secret)$/.test(kind));
    for (const field of typed) {
      tried += 1;
      const { value, problem } = parseField(key, field, example);
      if (value === undefined) faults.add(`${path}: ${problem}`);

      const readBack = parseField(key, field, textOf(key, value)).value;
      if (field.kind !== 'secret' && !isDeepStrictEqual(readBack, value))
        faults.add(`${path}: the field shows the value as another one`);
    }
  }

  expect(tried).toBeGreaterThan(300);
  expect([...faults]).toEqual([]);
});
