<!-- All notification routes. -->
<script lang="ts">
  import type { AppState } from '../../state/page.svelte';
  import EditLink from './EditLink.svelte';
  import List from './List.svelte';

  let { page }: { page: AppState } = $props();

  const rows = $derived(
    Object.entries(page.config.site?.routes ?? {}).map(
      ([id, { email, webhook, webhookSecret, minPriority, segments }]) => {
        // The rest of a webhook's URL can hold its key.
        const server = webhookSecret ? 'a webhook' : webhook.split('/')[2]?.split('@').at(-1);
        return {
          id,
          cells: [
            id,
            [...email, server].filter(Boolean).join(', '),
            minPriority,
            segments.join(', ') || 'all',
          ],
        };
      },
    ),
  );
</script>

<List
  {page}
  label="Routes"
  form="route"
  titles={['Route', 'Recipients', 'Lowest priority', 'Segments']}
  {rows}
  example="on-call"
>
  <EditLink {page} form="mail" class="button">Mail server</EditLink>
  <EditLink {page} form="route" class="button primary">Add route</EditLink>
</List>
