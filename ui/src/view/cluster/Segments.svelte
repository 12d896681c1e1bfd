<!-- Each segment's owner, the time and cause of its last grant, and its health. -->
<script lang="ts">
  import { formatAge, formatDate } from '../../format/time';
  import { GrantCause, type SegmentStatus } from '../../gen/labkeeper/v1/cluster_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import InfoTable from '../parts/InfoTable.svelte';
  import Link from '../parts/Link.svelte';
  import Panel from '../parts/Panel.svelte';
  import { findingsOf } from './health';
  import { describeCause } from './takeover';

  let { page }: { page: AppState } = $props();

  /** Maximum number of tags to name on one line. */
  const TAGS_MAX = 5;

  const cluster = $derived(page.site.cluster);
  const ownershipAge = ({ sinceUnixMs }: SegmentStatus) =>
    sinceUnixMs > 0n ? formatAge(Math.max(0, page.site.ms - Number(sinceUnixMs))) : '';
  const causeOf = ({ name, epoch, cause }: SegmentStatus) =>
    cause > GrantCause.FIRST
      ? describeCause(
          cause,
          cluster?.takeovers.find(
            (takeover) => takeover.segment === name && takeover.epoch === epoch,
          )?.from ?? '',
        )
      : '';
  const devicesOf = ({ devices, devicesOnline }: SegmentStatus) => {
    if (!page.site.isFresh) return `${devices}`;
    return devicesOnline === devices ? `${devices}` : `${devicesOnline} of ${devices}`;
  };
</script>

{#snippet cells(segment: SegmentStatus)}
  <th scope="row">{segment.name}</th>
  <td data-head="Node">
    {segment.owner || 'none'}{segment.home && segment.home !== segment.owner
      ? `, home ${segment.home}`
      : ''}
  </td>
  <td data-head="Devices">{devicesOf(segment)}</td>
  {#if page.operator.hasInternals}<td data-head="Epoch">{segment.epoch}</td>{/if}
  <td
    data-head="Since"
    title={segment.sinceUnixMs > 0n ? formatDate(Number(segment.sinceUnixMs)) : undefined}
  >
    {ownershipAge(segment)}
  </td>
  <td data-head="Cause">{causeOf(segment)}</td>
  <td data-head="Health">
    {#if !page.site.isFresh || !cluster}<span class="quiet">unknown</span>{:else}
      <span class="findings">
        {#each findingsOf(segment, cluster) as { text, kind, tags } (text)}
          <span class={kind}>
            {text}{#each tags.slice(0, TAGS_MAX) as tag, at (tag)}{at === 0 ? ': ' : ', '}<Link
                {page}
                to={{ page: 'tags', subject: tag }}
              >
                {tag.split('/').slice(1).join('/')}
              </Link>{/each}{tags.length > TAGS_MAX ? ` and ${tags.length - TAGS_MAX} more` : ''}
          </span>
        {:else}good{/each}
      </span>
    {/if}
  </td>
{/snippet}

<Panel title="Segment owners">
  <InfoTable
    label="Segment owners"
    heads={[
      'Segment',
      'Node',
      'Devices',
      ...(page.operator.hasInternals ? ['Epoch'] : []),
      'Since',
      'Cause',
      'Health',
    ]}
    rows={cluster?.segments ?? []}
    idOf={({ name }) => name}
    {cells}
  />
</Panel>

<style>
  .findings {
    display: flex;
    flex-wrap: wrap;
    gap: 0 14px;
  }
  .moving {
    color: var(--live);
    font-weight: 700;
  }
  .wrong {
    color: var(--p2);
    font-weight: 700;
  }
</style>
