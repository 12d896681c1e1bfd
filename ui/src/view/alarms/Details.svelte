<!--
  The details of the selected alarm: guidance, response time and consequence, followed by its
  operations.
-->
<script lang="ts">
  import {
    alarmTargetOf,
    isOutageAlarm,
    presetOfAlarm,
    responsePathsOf,
  } from '../../data/alarm-target';
  import { trippedInterlockOf } from '../../data/alarm-equipment';
  import { describeLostNode, lostNodeOf } from '../../data/lost-node';
  import { numberOf } from '../../data/store';
  import { exceededLimit } from '../../format/limit';
  import { formatClock } from '../../format/time';
  import { tagOfAlarm, guidanceOf, withQuotes } from '../../format/alarm';
  import type { AlarmStatus } from '../../gen/labkeeper/v1/alarm_pb.js';
  import type { Alarm } from '../../gen/labkeeper/v1/site_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import EditLink from '../configure/EditLink.svelte';
  import GuardedButton from '../parts/GuardedButton.svelte';
  import Link from '../parts/Link.svelte';
  import ReplayLink from '../parts/ReplayLink.svelte';
  import Trip from '../parts/Trip.svelte';
  import LastMinutes from './LastMinutes.svelte';
  import ShelveForm from './ShelveForm.svelte';
  import { controllingNode, formatWhen, msOf, timeLeft } from './describe';

  interface Props {
    page: AppState;
    alarm: AlarmStatus;
    config: Alarm | undefined;
    isReadOnly: boolean;
    /** Why the last operation on it failed. */
    error: string;
  }
  let { page, alarm, config, isReadOnly, error }: Props = $props();

  let shelveForm = $state<ShelveForm>();
  let comment = $state('');
  // Remember the alarm's state when the details were opened. A user who then walks to the device
  // has not seen later changes.
  const currentAlarm = () => alarm;
  let seen = $state.raw(currentAlarm());

  const tag = $derived(tagOfAlarm(alarm.alarm));
  const op = $derived(page.alarms.operations.get(alarm.alarm));
  const isBusy = $derived(op?.error === '');
  const denial = $derived(page.access.denial('AcknowledgeAlarm', responsePathsOf(alarm)));
  const needsComment = $derived(page.config.needsComment(alarm.alarm));
  const target = $derived(alarmTargetOf(alarm, page.config.site));
  const owner = $derived(controllingNode(alarm.alarm, page.site.cluster));
  const interlock = $derived(alarm.active ? trippedInterlockOf(alarm) : '');
  const lostNode = $derived(lostNodeOf(alarm));
  const timeLeftText = $derived(timeLeft(alarm, page.site.ms));

  export async function acknowledge(): Promise<void> {
    if (alarm.acknowledged || isBusy || denial) return;
    // The change was reported to the user, so the current state counts as seen.
    if (op?.hasChanged) seen = alarm;
    if (await page.alarms.acknowledge(seen, page.operator.actor, comment)) comment = '';
  }
  export const shelve = (): void => shelveForm?.focus();

  async function addComment() {
    if (
      await page.alarms.act('comment', alarm.alarm, { actor: page.operator.actor, reason: comment })
    )
      comment = '';
  }
</script>

<div class="facts">
  <dl>
    {#if guidanceOf(alarm)}<dt>Action</dt>
      <dd><b>{guidanceOf(alarm)}</b></dd>{/if}
    {#if timeLeftText}<dt>Respond within</dt>
      <dd>{timeLeftText}</dd>{/if}
    {#if alarm.consequence}<dt>Consequence</dt>
      <dd>{withQuotes(alarm.consequence)}</dd>{/if}
    {#if interlock}<dt>Trip</dt>
      <dd>
        <Trip {page} {interlock}>{#snippet otherwise()}{withQuotes(alarm.text)}{/snippet}</Trip>
      </dd>
    {:else if lostNode && page.site.cluster && page.site.isFresh}<dt>Message</dt>
      <dd>{describeLostNode(lostNode, page.site.cluster)}</dd>
    {:else if alarm.text}<dt>{alarm.active ? 'Message' : 'Earlier message'}</dt>
      <dd>{withQuotes(alarm.text)}</dd>{/if}
    {#if alarm.badQuality}<dt>Bad input</dt>
      <dd>{alarm.badQuality}: the alarm keeps its state</dd>{/if}
    <dt>Raised</dt>
    <dd>
      <ReplayLink
        {page}
        ms={msOf(alarm.raisedUnixNs)}
        text={formatWhen(msOf(alarm.raisedUnixNs), page.site.ms)}
      />
    </dd>
    {#if owner}<dt>Owner</dt>
      <dd>{owner}</dd>{/if}
    {#if alarm.link}<dt>Link</dt>
      <dd>
        {#if /^https?:/.test(alarm.link)}<a href={alarm.link}>
            {alarm.link}
          </a>{:else}{alarm.link}{/if}
      </dd>{/if}
    {#each alarm.comments as { timeUnixNs, by, text } (timeUnixNs)}
      <dt>{formatWhen(msOf(timeUnixNs), page.site.ms)}</dt>
      <dd>{by}: {text}</dd>
    {/each}
  </dl>
  {#if isOutageAlarm(alarm)}
    <Link {page} to={{ page: 'overview' }}>Go to the paused work</Link>
  {:else if presetOfAlarm(alarm)}
    <Link {page} to={{ page: 'presets', subject: presetOfAlarm(alarm) ?? '' }}>
      Go to the preset
    </Link>
  {:else if !tag && target}
    <Link
      {page}
      to={target === 'cluster' ? { page: 'cluster' } : { page: 'devices', subject: target.path }}
    >
      Go to {target === 'cluster' ? 'the cluster' : target.name}
    </Link>
  {:else if tag}
    <div>
      {#if !page.access.isRemote}<LastMinutes
          {page}
          {tag}
          unit={alarm.unit}
          limit={(config && exceededLimit(config, numberOf(alarm.value), alarm.active)?.at) ?? NaN}
        />{/if}
      <p class="links">
        {#if target && target !== 'cluster'}
          <Link {page} to={{ page: 'devices', subject: target.path }}>Go to {target.name}</Link>
        {/if}
        <Link {page} to={{ page: 'tags', subject: tag }}>Go to the tag</Link>
        {#if page.config.alarmOf(alarm.alarm)}<EditLink {page} form="alarm" subject={alarm.alarm}>
            Change the alarm
          </EditLink>{/if}
      </p>
    </div>
  {/if}
</div>
{#if error}<p class="error" role="alert">{error}</p>{/if}
{#if !isReadOnly}
  <div class="actions">
    {#if !alarm.acknowledged}
      <GuardedButton
        {page}
        call="AcknowledgeAlarm"
        on={responsePathsOf(alarm)}
        primary
        disabled={isBusy || (needsComment && !comment.trim())}
        onclick={() => void acknowledge()}
      >
        Acknowledge
      </GuardedButton>
    {/if}
    <input
      aria-label="Comment"
      placeholder={needsComment ? 'Action taken (required)' : 'Action taken'}
      bind:value={comment}
    />
    <GuardedButton
      {page}
      call="CommentAlarm"
      on={responsePathsOf(alarm)}
      disabled={isBusy || !comment.trim()}
      onclick={() => void addComment()}
    >
      Add comment
    </GuardedButton>
    {#if alarm.latched}
      <GuardedButton
        {page}
        call="ResetAlarm"
        on={alarm.alarm}
        disabled={isBusy || alarm.active || !alarm.acknowledged}
        title="Available once it has cleared and is acknowledged"
        onclick={() => void page.alarms.act('reset', alarm.alarm, { actor: page.operator.actor })}
      >
        Reset
      </GuardedButton>
    {/if}
  </div>
  <p class="quiet small">
    {#if alarm.acknowledged}Acknowledged{alarm.acknowledgedBy && ` by ${alarm.acknowledgedBy}`} at {formatClock(
        msOf(alarm.acknowledgedUnixNs),
      )}.
    {:else if denial}{denial}
    {:else}Occurrence {seen.occurrence}. If the alarm changes first, you are asked again.{/if}
  </p>
  <ShelveForm {page} {alarm} {config} {isBusy} bind:this={shelveForm} />
{/if}

<style>
  .facts {
    display: grid;
    grid-template-columns: minmax(0, 1fr) 300px;
    gap: 14px;
  }
  .links {
    display: flex;
    flex-wrap: wrap;
    gap: 0 16px;
    line-height: 24px;
  }
  dl {
    display: grid;
    grid-template-columns: max-content minmax(0, 1fr);
    align-content: start;
    gap: 3px 14px;
  }
  dt {
    color: var(--ink2);
  }
  dd {
    overflow-wrap: anywhere;
  }
  .actions {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: 6px 10px;
    margin-top: 10px;
  }
  .actions :global(button) {
    min-height: 28px;
  }
  input {
    flex: 1 1 150px;
  }
  .error {
    margin-top: 8px;
    padding-left: 8px;
    border-left: 4px solid var(--p2);
  }
  @container (max-width: 620px) {
    .facts {
      grid-template-columns: minmax(0, 1fr);
    }
  }
</style>
