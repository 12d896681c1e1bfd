<!-- One tag in a table card. A click opens the tag's panel. -->
<script lang="ts">
  import { numberOf } from '../../../data/store';
  import { describeTag } from '../../../format/alarm';
  import type { AppState } from '../../../state/page.svelte';
  import Indicator from '../../parts/Indicator.svelte';
  import Link from '../../parts/Link.svelte';
  import { LiveTag } from '../../parts/live.svelte';
  import AlarmMark from './AlarmMark.svelte';
  import Reading from './Reading.svelte';

  let { page, tag, hasSource }: { page: AppState; tag: string; hasSource: boolean } = $props();

  // svelte-ignore state_referenced_locally (`page` never changes)
  const live = new LiveTag(page, () => tag);
  const { displayName, source } = $derived(describeTag(tag, page.config.site));
  const scale = $derived(page.config.scaleOf(tag));
</script>

<li>
  <span class="name">
    <AlarmMark {page} {tag} />
    <Link {page} to={{ subject: tag }} title={tag}>
      {displayName}
      {#if hasSource}<span class="quiet small">{source}</span>{/if}
    </Link>
  </span>
  <div>
    {#if scale}<Indicator
        value={live.number}
        setpoint={numberOf(live.reading?.setpoint?.value)}
        {scale}
      />{/if}
  </div>
  <span class="end">
    {#if page.config.tagOf(tag)?.action}<span class="quiet">action</span>{:else}<Reading
        {live}
      />{/if}
  </span>
</li>

<style>
  li {
    position: relative;
    display: grid;
    grid-template-columns: minmax(0, 5fr) minmax(0, 3fr) minmax(0, 3fr);
    align-items: center;
    gap: 12px;
    min-height: 32px;
    margin: 0 -6px;
    padding: 2px 6px;
  }
  li:not(:first-child) {
    border-top: 1px solid var(--track);
  }
  li:hover {
    background: var(--bg);
  }
  .name {
    display: flex;
    align-items: center;
    gap: 6px;
    overflow-wrap: anywhere;
  }
  .name > :global(a) {
    text-decoration: none;
  }
  /* The whole row is the link. */
  .name > :global(a)::after {
    content: '';
    position: absolute;
    inset: 0;
  }
  .end {
    display: flex;
    justify-content: end;
  }
  /* The numbers of a table end in one column. */
  .end :global(.unit) {
    min-width: 3em;
  }
  @container (max-width: 380px) {
    li {
      grid-template-columns: minmax(0, 1fr) fit-content(55%);
    }
    div {
      display: none;
    }
  }
  @media (max-width: 699px) {
    li {
      min-height: 44px;
    }
  }
</style>
