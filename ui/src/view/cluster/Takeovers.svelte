<!--
  The latest takeovers. Each shows when the owner was lost or released the segment, and the time
  until the grant, the connection, the first reading and control.
-->
<script lang="ts">
  import { formatClock, formatDate } from '../../format/time';
  import type { TakeoverStatus } from '../../gen/labkeeper/v1/cluster_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import InfoTable from '../parts/InfoTable.svelte';
  import Panel from '../parts/Panel.svelte';
  import {
    describeCause,
    describeElection,
    formatMs,
    describeControlGap,
    movesOf,
  } from './takeover';

  let { page }: { page: AppState } = $props();

  const moves = $derived(movesOf(page.site.cluster?.takeovers ?? []));
  const startMs = ({ beganUnixMs }: TakeoverStatus) => Number(beganUnixMs);
  const byName = (all: readonly TakeoverStatus[]) =>
    [...all].sort((a, b) => (a.segment < b.segment ? -1 : 1));
</script>

{#snippet cells(takeover: TakeoverStatus)}
  <th scope="row">{takeover.segment}</th>
  <td data-head="To">{takeover.to}</td>
  <td data-head="Lost" title={formatDate(startMs(takeover))}>
    {formatClock(startMs(takeover), true)}
  </td>
  <td
    data-head="Granted"
    title={takeover.endedMs === undefined
      ? undefined
      : `The former owner’s lease ended after ${formatMs(takeover.endedMs)}`}
  >
    {formatMs(takeover.assignedMs)}
  </td>
  <td data-head="Connected">{formatMs(takeover.connectedMs)}</td>
  <td data-head="Read">{formatMs(takeover.readMs)}</td>
  <td data-head="Controlled"><b>{formatMs(takeover.enabledMs)}</b></td>
  <td data-head="Devices">
    {takeover.enabledMs === undefined ? '' : `${takeover.devicesReached} of ${takeover.devices}`}
  </td>
{/snippet}

{#each moves as move (`${move.from} ${move.cause} ${move.takeovers.at(-1)?.logIndex} ${move.takeovers.at(-1)?.epoch}`)}
  {const title = $derived(describeCause(move.cause, move.from))}
  {const election = $derived(describeElection(move, page.site.cluster?.nodes ?? []))}
  <Panel
    {title}
    label="{title} at {formatClock(move.beganMs, true)}"
    subtitle="at {formatClock(move.beganMs)}, {describeControlGap(move)}"
  >
    {#if election}<p>{election}</p>{/if}
    <InfoTable
      label="Takeover at {formatClock(move.beganMs)}"
      heads={['Segment', 'To', 'Lost', 'Granted', 'Connected', 'Read', 'Controlled', 'Devices']}
      rows={byName(move.takeovers)}
      idOf={({ segment, epoch }) => `${segment} ${epoch}`}
      {cells}
    />
  </Panel>
{:else}
  <Panel title="Takeovers"><p class="quiet">No takeovers yet.</p></Panel>
{/each}
