<!-- One card: its heading, its faults and its body. All user text is rendered as text. -->
<script lang="ts">
  import type { Card } from '../../gen/labkeeper/v1/screen_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import NotesCard from '../logbook/NotesCard.svelte';
  import Empty from '../parts/Empty.svelte';
  import Icon from '../parts/Icon.svelte';
  import Link from '../parts/Link.svelte';
  import PresetCard from '../presets/PresetCard.svelte';
  import TrendCard from '../trends/TrendCard.svelte';
  import { CARD_TYPES, headingOf, missingIn } from './cards';
  import AlarmMark from './cards/AlarmMark.svelte';
  import AlarmsCard from './cards/AlarmsCard.svelte';
  import SetpointCard from './cards/SetpointCard.svelte';
  import TableCard from './cards/TableCard.svelte';
  import ValueCard from './cards/ValueCard.svelte';
  import Drawing from './drawing/Drawing.svelte';
  import { unknownTags } from './selectors';

  let { page, card }: { page: AppState; card: Card } = $props();

  const { site } = $derived(page.config);
  const { type, tag } = $derived(card);
  const { title, source } = $derived(headingOf(card, site));
  const unknown = $derived(site ? unknownTags(card, site) : []);
  const missing = $derived(missingIn(card));
  const known = $derived(CARD_TYPES.find((each) => each.type === type));
  /** A trend's legend already names its tags. */
  const hasHeader = $derived(card.title !== '' || !['text', 'drawing', 'trend'].includes(type));

  /**
   * How long a plot lets the screen's live values go first, in ms. They need one round trip, and
   * creating a plot takes 40 ms.
   */
  const PLOT_DELAY_MS = 200;
  let isPlotDue = $state(false);
  $effect(() =>
    type === 'trend' && !isPlotDue
      ? page.timer.after(PLOT_DELAY_MS, () => (isPlotDue = true))
      : undefined,
  );
</script>

{#if type === 'heading' && !missing}
  <h3 class="section">{card.text}</h3>
{:else}
  <article class={['card', { faulty: unknown.length > 0 }]} aria-label={title}>
    {#if hasHeader}
      <header>
        {#if tag}<AlarmMark {page} {tag} />{/if}
        <h3>
          {#if tag}<Link {page} to={{ subject: tag }} title={tag}>{title}</Link>{:else}{title}{/if}
        </h3>
        <span class="quiet small">{source}</span>
      </header>
    {/if}
    {#if unknown.length > 0}
      <p class="fault" data-testid="card-fault">
        <Icon name="warning" />
        {unknown.length > 1 ? 'Unknown tags' : 'Unknown tag'}: {unknown.join(', ')}
      </p>
    {/if}
    <!-- An error in one card must not stop the updates of the others. -->
    <svelte:boundary onerror={console.error}>
      {#if !known}<p class="fault">This version cannot show a card of the type “{type}”.</p>
      {:else if missing}<Empty icon={known.icon} title="Needs {missing}" />
      {:else if unknown.includes(tag)}<p class="quiet">Edit the screen to choose another tag.</p>
      {:else if type === 'value'}<ValueCard {page} {tag} />
      {:else if type === 'setpoint'}<SetpointCard {page} {card} />
      {:else if type === 'table'}<TableCard {page} selectors={card.tags} />
      {:else if type === 'trend' && !isPlotDue}<div class="plot-space"></div>
      {:else if type === 'trend'}<TrendCard {page} {card} />
      {:else if type === 'alarms'}<AlarmsCard {page} selectors={card.tags} />
      {:else if type === 'drawing'}<Drawing
          {page}
          {card}
          onopen={(subject) => page.address.go({ subject })}
        />
      {:else if type === 'text'}<p class="text">{card.text}</p>
      {:else if type === 'notes'}<NotesCard {page} about={card.tags} />
      {:else}<PresetCard {page} name={card.preset} />{/if}
      {#snippet failed()}<p class="fault">
          This card could not be shown. Reload the page to try again.
        </p>{/snippet}
    </svelte:boundary>
  </article>
{/if}

<style>
  article {
    container-type: inline-size;
    display: flex;
    flex-direction: column;
    gap: 8px;
    padding: 12px 14px;
  }
  .plot-space {
    height: 240px;
  }
  .faulty {
    border: 1px dashed var(--bad);
  }
  header {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: 0 8px;
  }
  header h3 {
    flex: 1 1 auto;
  }
  header :global(a:not(:hover)) {
    text-decoration: none;
  }
  header,
  h3,
  p {
    min-width: 0;
    overflow-wrap: anywhere;
  }
  .section {
    align-self: end;
    padding: 10px 2px 0;
    font-size: 15px;
  }
  .fault {
    color: var(--bad);
  }
  .text {
    white-space: pre-wrap;
  }
</style>
