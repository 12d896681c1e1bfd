<!-- All configured alarms, with their limits. -->
<script lang="ts">
  import { describeAlarm, withQuotes } from '../../format/alarm';
  import type { AppState } from '../../state/page.svelte';
  import TagPicker from '../parts/TagPicker.svelte';
  import { describeCondition } from './condition';
  import List from './List.svelte';

  let { page }: { page: AppState } = $props();

  const site = $derived(page.config.site);
  const rows = $derived(
    Object.entries(site?.devices ?? {}).flatMap(([device, { segment, tags }]) =>
      Object.entries(tags).flatMap(([tag, { alarms, unit }]) =>
        alarms.map((alarm) => {
          const id = `${segment}/${device}/${tag}/${alarm.name}`;
          const condition = describeCondition(alarm, unit);
          return {
            id,
            cells: [
              describeAlarm(id, site).displayName,
              condition,
              alarm.priority,
              `${segment}/${device}`,
              withQuotes(alarm.guidance),
            ],
          };
        }),
      ),
    ),
  );
</script>

<List
  {page}
  label="Configured alarms"
  form="alarm"
  titles={['Alarm', 'Condition', 'Priority', 'Device', 'Guidance']}
  {rows}
  example="cryo critical"
>
  {#if page.isOperable && !site?.noBrowserEditing && !page.access.denial('EditSite')}
    <TagPicker
      {page}
      label="Add an alarm to a tag"
      onpick={(subject) => page.address.go({ tab: 'alarm', subject, filter: '' })}
    />
  {/if}
</List>
