<!-- Adds or changes a notification route, or the mail server. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { SiteChange } from './change.svelte';
  import type { Editing } from './context';
  import { editsOf } from './edits';
  import Fields from './Fields.svelte';
  import Form from './Form.svelte';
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
    <Fields
      schema={isMail ? (schema.properties?.['mail'] ?? {}) : itemsOf(schema.properties?.['notify'])}
      table={change.draft}
      onchange={(table) => (change.draft = table)}
      usual={[
        'min_priority',
        'hours',
        'repeat',
        'webhook',
        'resolved',
        'email',
        'segments',
        'server',
        'from',
        'user',
        'tls',
        'password',
      ]}
      custom={{ resolved: { isObvious: true }, min_priority: { isObvious: true } }}
      problems={change.problems}
    >
      {#if isNew && !isMail}<NameField bind:name placeholder="on-call" />{/if}
    </Fields>
  </Form>
</Loaded>
