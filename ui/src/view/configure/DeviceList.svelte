<!-- All configured devices. -->
<script lang="ts">
  import type { AppState } from '../../state/page.svelte';
  import EditLink from './EditLink.svelte';
  import List from './List.svelte';

  let { page }: { page: AppState } = $props();

  const rows = $derived(
    Object.entries(page.config.site?.devices ?? {}).map(
      ([id, { segment, driver, address, tags, description }]) => {
        const place = page.config.capabilitiesOf(`${segment}/${id}`)?.isVirtual
          ? driver
          : `${driver} ${address}`;
        const count = Object.keys(tags).length;
        return {
          id,
          cells: [`${segment}/${id}`, place, count === 1 ? '1 tag' : `${count} tags`, description],
        };
      },
    ),
  );
</script>

<List
  {page}
  label="Devices"
  form="device"
  titles={['Device', 'Connection', 'Tags', 'Description']}
  {rows}
  example="cryo chiller"
>
  <EditLink {page} form="computed" class="button">Add computed tag</EditLink>
  <EditLink {page} form="device" class="button primary">Add device</EditLink>
</List>
