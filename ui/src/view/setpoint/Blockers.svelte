<!-- Lists the conditions that block or delay writes to a tag, with their remedies. -->
<script lang="ts">
  import { formatSetpoint } from '../../command/entry';
  import { trippedInterlockOf } from '../../data/alarm-equipment';
  import { RampState } from '../../gen/labkeeper/v1/command_pb.js';
  import type { ExplainReason } from '../../gen/labkeeper/v1/interlock_pb.js';
  import type { TagReading } from '../../gen/labkeeper/v1/tag_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import OperationButton from '../parts/OperationButton.svelte';
  import Link from '../parts/Link.svelte';
  import { LiveTag } from '../parts/live.svelte';
  import Trip from '../parts/Trip.svelte';
  import { noticesOfTag } from '../tags/reading';
  import Control from './Control.svelte';

  interface Props {
    page: AppState;
    reading: TagReading;
    reasons: readonly ExplainReason[];
    /** Called after an operation, so that the parent can reload the reasons. */
    onchange: () => void;
  }
  let { page, reading, reasons, onchange }: Props = $props();

  const tag = $derived(reading.tag);
  // svelte-ignore state_referenced_locally (`page` never changes)
  const live = new LiveTag(page, () => tag);
  const interlockReasons = $derived(
    reasons.filter(({ about, weight }) => about === 'interlock' && weight !== 'tells'),
  );
  /** The interlocks whose trip blocks this tag. */
  const trips = $derived(
    page.alarms.all
      .filter(({ active, tags }) => active && tags.includes(tag))
      .map(trippedInterlockOf)
      .filter((name) => name && interlockReasons.length > 0),
  );
  /**
   * The other reasons. Holds are covered by the tag's notices, and control locks by `Control`. A
   * reason does not name its interlock, so those of interlocks are covered only all together.
   */
  const blockers = $derived.by(() => {
    const areAllTrips = trips.length >= interlockReasons.length;
    const covered = ['hold', 'control', 'tag', ...(areAllTrips ? ['interlock'] : [])];
    return reasons.filter(({ weight, about }) => weight !== 'tells' && !covered.includes(about));
  });
  const isControlled = $derived(reasons.some(({ about }) => about === 'control'));
</script>

{#each noticesOfTag(reading) as notice (notice)}<p class="notice" data-testid="notice-tag">
    {notice}
  </p>{/each}
{#snippet release(text: string, adopt: boolean)}
  <OperationButton
    {page}
    call="ConfirmHold"
    on={tag}
    name="confirm {tag} {adopt}"
    disabled={adopt && live.shown?.trust !== 'good'}
    send={(id) =>
      page.client.operations.confirmHold({ id, tag, adopt, actor: page.operator.actor })}
    ondone={onchange}
  >
    {text}
  </OperationButton>
{/snippet}
{#if reading.hold}
  <div class="actions">
    <!-- Releasing the tag restarts its ramp, unless the reading is adopted as the setpoint. -->
    {#if reading.ramp?.state === RampState.RAMPING}
      {@render release(`Stay at ${live.shown?.value} ${live.shown?.unit}`, true)}
      {@render release(
        `Continue to ${formatSetpoint(reading.ramp.target)} ${live.shown?.unit}`,
        false,
      )}
    {:else}
      {@render release('Allow writes', false)}
    {/if}
  </div>
{/if}
{#if isControlled}<Control {page} {tag} {onchange} />{/if}
{#each trips as interlock (interlock)}
  <div data-testid="obstacle">
    <Trip {page} {interlock}>
      {#snippet otherwise()}<p class="notice">The interlock {interlock} has tripped.</p>{/snippet}
    </Trip>
  </div>
{/each}
{#each blockers as { about, code, message, remedy } (`${about} ${message}`)}
  <div class="notice" data-testid="obstacle">
    <p>
      {#if code}<b>{code}</b>{/if}
      {message}
    </p>
    {#if about === 'interlock'}
      <p class="quiet">
        Restore its required condition. <Link {page} to={{ page: 'devices', subject: tag }}>
          All interlocks of {tag.split('/')[1]}
        </Link>
      </p>
    {:else if remedy}<p class="quiet">{remedy}</p>{/if}
  </div>
{/each}

<style>
  .notice {
    padding-left: 8px;
    border-left: 4px solid var(--p2);
    overflow-wrap: anywhere;
  }
  .actions {
    display: flex;
    flex-wrap: wrap;
    gap: 8px;
  }
</style>
