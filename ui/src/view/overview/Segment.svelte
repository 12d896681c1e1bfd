<!--
  One segment's card: its owner, its key tags, and the last ten minutes of the first tag. An
  uncontrolled segment is hatched.
-->
<script lang="ts">
  import { isAnnunciated } from '../../data/alarms';
  import { describeLiveAlarm, priorityOf, tagOfAlarm } from '../../format/alarm';
  import type { SegmentStatus } from '../../gen/labkeeper/v1/cluster_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import { areasOf } from '../alarms/matrix';
  import Link from '../parts/Link.svelte';
  import PriorityMark from '../parts/PriorityMark.svelte';
  import Trend from '../parts/Trend.svelte';
  import { describeOwner } from './owner';
  import type { KeyTag } from './key-tags';
  import KeyTagRow from './KeyTagRow.svelte';
  import Spark from './Spark.svelte';

  interface Props {
    page: AppState;
    segment: SegmentStatus;
    tags: readonly KeyTag[];
    /** The segment's description, such as "Cryostat hall". */
    subtitle: string;
    /** The tag whose history is shown below its row, or an empty string. */
    expandedTag: string;
  }
  let { page, segment, tags, subtitle, expandedTag }: Props = $props();

  const owner = $derived(
    page.site.cluster && describeOwner(segment, page.site.cluster, page.site.isFresh),
  );
  /** An alarm of this segment that is not shown on a key tag, such as a communication fault. */
  const otherAlarm = $derived(
    page.alarms.all.find(
      (alarm) =>
        isAnnunciated(alarm) &&
        areasOf(alarm).includes(segment.name) &&
        !tags.some(({ tag }) => tag === tagOfAlarm(alarm.alarm)),
    ),
  );
  const priority = $derived(otherAlarm && priorityOf(otherAlarm.priority));
  const description = $derived(otherAlarm && describeLiveAlarm(otherAlarm, page.config.site));
</script>

<section class={['card', { dead: owner?.isDead }]} aria-label="Segment {segment.name}">
  <header>
    <h2>
      <Link {page} to={{ page: 'tags', filter: `${segment.name}/*` }}>{segment.name}</Link>
      <span class="quiet">{subtitle}</span>
    </h2>
    <span class="driver quiet small">{owner?.text}</span>
  </header>
  <div class="tags">
    {#each tags as { tag, name, device } (tag)}
      <KeyTagRow {page} {tag} {name} {device} />
      {#if tag === expandedTag}
        {#if !page.access.isRemote}<div class="past">
            <Trend {page} {tag} />
          </div>{/if}
      {/if}
    {/each}
    {#if tags[0] && !page.access.isRemote}<Spark
        {page}
        tag={tags[0].tag}
        name={tags[0].name}
      />{/if}
  </div>
  {#if priority && description}
    <p class="other">
      <PriorityMark {priority} unacknowledged={!otherAlarm?.acknowledged} />
      {description.displayName} <span class="quiet">{description.source}</span>
    </p>
  {/if}
</section>

<style>
  section {
    padding: 6px 12px 5px;
  }
  header {
    display: flex;
    justify-content: space-between;
    gap: 8px;
  }
  h2 {
    min-width: 0;
    overflow-wrap: anywhere;
  }
  h2 span {
    margin-left: 4px;
    font-weight: 400;
  }
  h2 :global(a) {
    text-decoration: none;
  }
  .driver {
    white-space: nowrap;
  }
  /* All rows share their columns, so that values are aligned and never truncated. */
  .tags {
    display: grid;
    grid-template-columns:
      20px minmax(0, 1fr) minmax(56px, max-content) minmax(52px, max-content)
      max-content;
    gap: 0 7px;
  }
  .past {
    grid-column: 1 / -1;
  }
  .other {
    display: flex;
    gap: 7px;
  }
  .dead {
    border: 1px dashed var(--ink2);
    background: repeating-linear-gradient(135deg, var(--panel) 0 7px, var(--bg) 7px 9px);
  }
  .dead .driver {
    font-weight: 700;
    color: var(--bad);
  }
  @media (max-width: 699px) {
    .tags {
      grid-template-columns:
        20px minmax(0, 1fr) minmax(62px, max-content) minmax(58px, max-content)
        max-content;
    }
  }
</style>
