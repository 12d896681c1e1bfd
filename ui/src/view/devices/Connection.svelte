<!-- A device's connection: its driver, poll interval, errors, owner and control lock. -->
<script lang="ts">
  import { isWritable } from '../../command/entry';
  import { formatSpan } from '../../format/time';
  import type { Device } from '../../gen/labkeeper/v1/site_pb.js';
  import type { TagReading } from '../../gen/labkeeper/v1/tag_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import Panel from '../parts/Panel.svelte';
  import { canOperate } from '../parts/phone';
  import Control from '../setpoint/Control.svelte';
  import { formatReading } from '../tags/reading';
  import { healthOf, isPolled } from './devices';

  interface Props {
    page: AppState;
    /** "segment/device". */
    device: string;
    readings: readonly TagReading[];
    config: Device | undefined;
  }
  let { page, device, readings, config }: Props = $props();

  /** Maximum number of tag errors to list. The readings show the rest. */
  const ERRORS_MAX = 3;

  const [segment, name] = $derived(device.split('/'));
  const quarantine = $derived(
    page.site.cluster?.segments
      .find((each) => each.name === segment)
      ?.quarantined.find((each) => each.device === name),
  );
  const polled = $derived(readings.filter(isPolled));
  /** The other tags count only if the device has no polled ones. */
  const tags = $derived(
    (polled.length > 0 ? polled : readings).map(({ tag }) => {
      const shown = formatReading(page.tags.store, page.tags.store.idOf(tag) ?? -1, page.site.ms);
      return { tag, ...shown, text: shown.quality };
    }),
  );
  const health = $derived(healthOf(tags, quarantine?.reason));
  const notGood = $derived(tags.filter(({ trust }) => trust !== 'good'));
  /** A device without an instrument has only a placeholder address. */
  const isVirtual = $derived(page.config.capabilitiesOf(device)?.isVirtual);
  const [first] = $derived(polled);
</script>

<Panel
  title="Connection: {health.text.toLowerCase()}"
  subtitle={[config?.driver, isVirtual ? '' : config?.address].filter(Boolean).join(', ')}
>
  <p>
    {#if first}Read every {first.pollMs < 1_000n
        ? `${first.pollMs} ms`
        : formatSpan(Number(first.pollMs))}, owned by {first.owner ||
        'no node'}.{:else if readings[0]}Read on request, owned by {readings[0].owner ||
        'no node'}.{/if}
  </p>
  {#if quarantine}<p class="wrong">
      {readings[0]?.owner} has quarantined it: {quarantine.reason}
    </p>{/if}
  {#each notGood.slice(0, ERRORS_MAX) as { tag, hint } (tag)}<p class="wrong">
      <b>{tag.split('/')[2]}</b>
      {hint}
    </p>{/each}
  {#if notGood.length > ERRORS_MAX}<p class="quiet">And {notGood.length - ERRORS_MAX} more.</p>{/if}
  {#if canOperate(page) && readings.some(isWritable)}<Control {page} tag={device} />{/if}
</Panel>

<style>
  .wrong {
    padding-left: 8px;
    border-left: 4px solid var(--bad);
    overflow-wrap: anywhere;
  }
</style>
