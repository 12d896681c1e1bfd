<!-- Adds or changes a notification route, or the mail server. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { SiteChange } from './change.svelte';
  import type { Editing } from './context';
  import { editsOf } from './edits';
  import Fields, { type Edited } from './Fields.svelte';
  import Form from './Form.svelte';
  import Groups from './Groups.svelte';
  import { MAIL_LAYOUT, ROUTE_LAYOUT } from './layouts';
  import Loaded from './Loaded.svelte';
  import NameField from './NameField.svelte';
  import { itemsOf } from './schema';

  let { editing }: { editing: Editing } = $props();
  const { page, api, schema } = untrack(() => editing);

  const { tab, subject } = page.address.route;
  const isMail = tab === 'mail';
  const isNew = isMail ? !page.config.site?.mail : subject === '';
  let name = $state(subject);
  const path = $derived(isMail ? ['mail'] : ['notify', name]);
  const change = new SiteChange(api, page.timer, isNew ? undefined : untrack(() => path));
  const back = { tab: 'routes', subject: '' };

  const WEBHOOK_KEYS = [
    'template',
    'priorities',
    'states',
    'form',
    'headers',
    'success',
    'together',
  ];

  const layout = isMail ? MAIL_LAYOUT : ROUTE_LAYOUT;
  const { site } = $derived(page.config);
  const edited: Edited = $derived({
    path: isMail ? 'mail' : 'route',
    schema: isMail ? (schema.properties?.['mail'] ?? {}) : itemsOf(schema.properties?.['notify']),
    table: change.draft,
    onchange: (table) => (change.draft = table),
    applies: (key) => !WEBHOOK_KEYS.includes(key) || change.draft['webhook'] !== undefined,
    custom: {
      segments: { options: Object.keys(site?.segments ?? {}).map((name) => [name, name]) },
      email: site?.mail ? {} : { hint: 'This needs the mail server, which is not set up yet.' },
    },
    problems: change.problems,
  });
</script>

<Loaded {editing} {change} {isNew}>
  <Form
    {editing}
    {change}
    title={isMail ? 'Mail server' : isNew ? 'New notification route' : `Notification route ${name}`}
    propose={() => ({
      edits: isNew
        ? [{ path, value: change.draft, isNew }]
        : editsOf(path, change.original ?? {}, change.draft),
    })}
    removable={isNew ? undefined : path}
    {back}
    next={{ text: 'Done', to: back }}
  >
    <Fields {...edited} names={layout.main}>
      {#if isNew && !isMail}
        <NameField
          bind:name
          example="on-call"
          taken={change.phase === 'editing' ? Object.keys(site?.routes ?? {}) : []}
          separator="-"
        />
      {/if}
    </Fields>
    <Groups {...edited} {layout} />
  </Form>
</Loaded>
