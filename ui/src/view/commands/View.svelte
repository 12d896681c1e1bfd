<!-- The commands page: drafts, running ramps, pending commands and recent outcomes. -->
<script lang="ts" module>
  export const title = 'Commands';
  export const digit = 6;
  export const isSecondary = true;
</script>

<script lang="ts">
  import { isPending, isTrouble } from '../../command/progress';
  import { isRampActive } from '../../command/ramp';
  import { stopName } from '../../command/stop';
  import { isBookkeepingCommand } from '../../data/audit-text';
  import type { AppState } from '../../state/page.svelte';
  import Check from '../parts/Check.svelte';
  import Empty from '../parts/Empty.svelte';
  import QueryResult from '../parts/QueryResult.svelte';
  import Link from '../parts/Link.svelte';
  import Panel from '../parts/Panel.svelte';
  import Path from '../parts/Path.svelte';
  import RampProgress from '../setpoint/RampProgress.svelte';
  import StopButton from '../setpoint/StopButton.svelte';
  import CommandRow from './CommandRow.svelte';
  import Batch from './Batch.svelte';

  let { page }: { page: AppState } = $props();

  // A ramp may have started long before the recent commands, so it can be found only through its
  // tag.
  $effect(() => (page.replayMs === undefined ? page.tags.subscribe() : undefined));

  // A ramp stays in the list until its device is confirmed at rest.
  const ramps = $derived(
    (page.tags.snapshots >= 0 ? page.tags.store.readings : []).filter(
      ({ ramp, tag }) => isRampActive(ramp) || (ramp && page.operations.all.has(stopName(tag))),
    ),
  );

  let showsBookkeeping = $state(false);
  const ofLab = $derived(
    page.commands.latest.filter(
      (command) =>
        isTrouble(command) || !isBookkeepingCommand(command.tag, command.actor, page.config.site),
    ),
  );
  const hasBookkeeping = $derived(ofLab.length < page.commands.latest.length);
  const commands = $derived(showsBookkeeping ? page.commands.latest : ofLab);
  const pending = $derived(commands.filter(isPending));
  const ended = $derived(commands.filter((command) => !isPending(command)));
</script>

<div class="panels">
  <Batch {page} />
  {#if ramps.length > 0}
    <Panel title="Ramps">
      <div class="ramps">
        {#each ramps as reading (reading.tag)}
          <div>
            <Link {page} to={{ page: 'devices', subject: reading.tag }}>
              <Path path={reading.tag} />
            </Link>
            {#if isRampActive(reading.ramp)}<RampProgress {page} {reading} />{:else}<StopButton
                {page}
                tag={reading.tag}
              />{/if}
          </div>
        {/each}
      </div>
    </Panel>
  {/if}
  {#if pending.length > 0}
    <Panel title="In progress">
      <ol>
        {#each pending as command (command.id)}<CommandRow {page} {command} />{/each}
      </ol>
    </Panel>
  {/if}
  <Panel title="Recent commands">
    {#snippet side()}
      {#if hasBookkeeping}<Check
          text="Programs’ bookkeeping"
          checked={showsBookkeeping}
          onchange={(isOn) => (showsBookkeeping = isOn)}
        />{/if}
    {/snippet}
    {#if page.commands.latest.length === 0}
      <QueryResult query={page.commands.query} subject="The list of commands">
        {#snippet children()}<Empty
            icon="command"
            title={page.replayMs === undefined
              ? 'No commands yet'
              : 'No earlier commands are retained.'}
          >
            Every setpoint and action is listed here, with its outcome.
          </Empty>{/snippet}
      </QueryResult>
    {:else}
      <ol>
        {#each ended as command (command.id)}<CommandRow {page} {command} />{:else}<li
            class="quiet"
          >
            None has finished yet.
          </li>{/each}
      </ol>
    {/if}
  </Panel>
</div>

<style>
  .panels {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: 10px;
  }
  .ramps {
    display: grid;
    grid-template-columns: repeat(auto-fill, minmax(min(320px, 100%), 1fr));
    gap: 12px 24px;
  }
</style>
