<!-- Chooses the list or the form that the URL names. -->
<script lang="ts" module>
  /** The schema is the same until the nodes are upgraded, and the page is then loaded again. */
  let schemaText: string | undefined;
</script>

<script lang="ts">
  import { SiteEditApi } from '../../api/site-edit';
  import type { AppState } from '../../state/page.svelte';
  import { Query } from '../../state/query.svelte';
  import QueryResult from '../parts/QueryResult.svelte';
  import Tabs from '../parts/Tabs.svelte';
  import AlarmForm from './AlarmForm.svelte';
  import AlarmList from './AlarmList.svelte';
  import ComputedForm from './ComputedForm.svelte';
  import DeviceForm from './DeviceForm.svelte';
  import DeviceList from './DeviceList.svelte';
  import RouteForm from './RouteForm.svelte';
  import RouteList from './RouteList.svelte';
  import type { Schema } from './schema';
  import TagForm from './TagForm.svelte';
  import Versions from './Versions.svelte';

  let { page }: { page: AppState } = $props();

  const TABS = [
    { name: '', text: 'Alarms' },
    { name: 'devices', text: 'Devices' },
    { name: 'routes', text: 'Notifications' },
    { name: 'versions', text: 'Versions' },
  ];
  const FORMS = {
    alarm: AlarmForm,
    tag: TagForm,
    computed: ComputedForm,
    device: DeviceForm,
    route: RouteForm,
    mail: RouteForm,
  };
  const TAB_OF_FORM: Record<string, string> = {
    alarm: '',
    tag: 'devices',
    computed: 'devices',
    device: 'devices',
    route: 'routes',
    mail: 'routes',
  };

  const api = $derived(new SiteEditApi(page.client));
  const query = $derived(
    new Query(async () => {
      const [text, { readOnlyReason }] = await Promise.all([
        schemaText ?? api.schema(),
        api.keys(['site']),
      ]);
      schemaText = text;
      return { schema: JSON.parse(text) as Schema, readOnlyReason };
    }, page.timer),
  );

  const { subject, tab } = $derived(page.address.route);
  const Form = $derived(Object.hasOwn(FORMS, tab) ? FORMS[tab as keyof typeof FORMS] : undefined);
  const isList = $derived(!Form && tab !== 'versions');
  const isSwitchedOff = $derived(page.config.site?.noBrowserEditing);
  $effect(() => {
    void isSwitchedOff;
    return isList ? undefined : query.start();
  });

  const denial = $derived.by(() => {
    if (isSwitchedOff) return 'Read-only: this site is configured only through its site.toml.';
    if (!isList && query.data?.readOnlyReason) return `Read-only: ${query.data.readOnlyReason}.`;
    const denial = page.access.denial('EditSite');
    return denial ? `Read-only. ${denial}` : page.isOperable ? '' : 'Read-only.';
  });
</script>

<div class="toolbar">
  <Tabs
    label="Part of the configuration"
    options={TABS}
    chosen={TAB_OF_FORM[tab] ?? tab}
    onchoose={(tab) => page.address.go({ tab, subject: '', filter: '' })}
  />
  {#if denial && !Form}<span class="quiet">{denial}</span>{/if}
</div>
<QueryResult query={page.config.query} subject="The site configuration">
  {#snippet children()}
    {#if tab === 'devices'}<DeviceList {page} />
    {:else if tab === 'routes'}<RouteList {page} />
    {:else if isList}<AlarmList {page} />
    {:else}
      <QueryResult {query} subject="The form">
        {#snippet children({ schema })}
          {#key `${tab} ${subject}`}
            {const Page = $derived(Form ?? Versions)}
            <Page editing={{ page, api, schema, denial }} />
          {/key}
        {/snippet}
      </QueryResult>
    {/if}
  {/snippet}
</QueryResult>
