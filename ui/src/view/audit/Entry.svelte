<!-- The details of one audit entry. -->
<script lang="ts">
  import { bytesToHex } from '@noble/hashes/utils.js';
  import { memberOf } from '../../command/set';
  import { formatDate } from '../../format/time';
  import type { AuditEntry } from '../../gen/labkeeper/v1/audit_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import Link from '../parts/Link.svelte';
  import ReplayLink from '../parts/ReplayLink.svelte';
  import Panel from '../parts/Panel.svelte';
  import Path from '../parts/Path.svelte';

  let { page, entry, onclose }: { page: AppState; entry: AuditEntry; onclose: () => void } =
    $props();

  const ms = $derived(Number(entry.timeUnixNs / 1_000_000n));
  const member = $derived(memberOf(entry.reason));

  const fields = $derived(
    Object.entries({
      By: entry.actor,
      Credential: entry.proof,
      From: entry.from,
      Refused: entry.refused,
      Detail: entry.detail,
      Before: entry.before,
      After: entry.after,
      Reason: entry.reason,
      Command: entry.commandId,
      Entry: `${entry.number}, log ${entry.logIndex}`,
      Hash: bytesToHex(entry.hash),
    }).filter(([, text]) => text !== ''),
  );
</script>

<Panel title={entry.action}>
  {#snippet side()}<button onclick={onclose}>Close</button>{/snippet}
  <p><Path path={entry.target} /></p>
  <dl>
    <dt>At</dt>
    <dd><ReplayLink {page} {ms} text={formatDate(ms)} /></dd>
    {#each fields as [name, text] (name)}
      <dt>{name}</dt>
      <dd class={{ refused: name === 'Refused' }}>{text}</dd>
    {/each}
  </dl>
  {#if member}<Link {page} to={{ filter: member.set, window: '' }}>
      All commands of this set
    </Link>{/if}
</Panel>

<style>
  dl {
    display: grid;
    grid-template-columns: max-content minmax(0, 1fr);
    gap: 4px 12px;
    overflow-y: auto;
  }
  dt {
    color: var(--ink2);
  }
  dd {
    overflow-wrap: anywhere;
  }
  .refused {
    color: var(--p2);
    font-weight: 700;
  }
</style>
