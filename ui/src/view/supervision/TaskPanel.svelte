<!-- A task's details and operations. -->
<script lang="ts">
  import { formatInteger } from '../../format/number';
  import { ChildAction, ChildState } from '../../gen/labkeeper/v1/tree_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import GuardedButton from '../parts/GuardedButton.svelte';
  import Panel from '../parts/Panel.svelte';
  import Path from '../parts/Path.svelte';
  import { canAdminister } from '../parts/phone';
  import Review from '../parts/Review.svelte';
  import TaskHistory from './TaskHistory.svelte';
  import { ageOf, describeFailure, describeRestarts, describeStrategy, type Task } from './tasks';

  interface Props {
    page: AppState;
    task: Task;
    /** Called after an operation on the task. */
    ondone: () => void;
    onclose: () => void;
  }
  let { page, task, ondone, onclose }: Props = $props();

  const STRATEGY_TEXTS: Record<string, string> = {
    one_for_one: 'only the failed task restarts',
    rest_for_one: 'the failed task and those after it restart',
    one_for_all: 'all tasks restart if one fails',
  };

  type Action = Exclude<ChildAction, ChildAction.UNSPECIFIED | ChildAction.KILL>;
  const ACTION_LABELS: Record<Action, string> = {
    [ChildAction.RESTART]: 'Restart',
    [ChildAction.QUARANTINE]: 'Quarantine',
    [ChildAction.RELEASE]: 'Release',
  };

  let pending = $state.raw<Action>();

  const child = $derived(task.child);
  const actions: readonly Action[] = $derived(
    child?.state === ChildState.QUARANTINED
      ? [ChildAction.RELEASE]
      : [ChildAction.RESTART, ChildAction.QUARANTINE],
  );
  const [subject, pronoun] = $derived(
    task.below > 0 ? [`${task.name} and the ${task.below} below it`, 'them'] : [task.name, 'it'],
  );
  const controlsDevices = $derived(task.id.startsWith(`${task.node}/ownership`));
  const preview = (action: Action) =>
    ({
      [ChildAction.RESTART]: `This stops ${subject}, and starts ${pronoun} again.`,
      [ChildAction.QUARANTINE]: `This stops ${subject}, and keeps ${pronoun} down until a user releases ${task.name}.`,
      [ChildAction.RELEASE]: `This starts ${task.name} again.`,
    })[action];

  async function run(action: Action, reason: string) {
    const request = {
      node: task.node,
      path: child?.path ?? '',
      action,
      actor: page.operator.actor,
      reason,
    };
    await page.client.controlChild(request);
    ondone();
  }
</script>

<Panel title={task.name} subtitle={task.state.text}>
  {#snippet side()}<button onclick={onclose}>Close</button>{/snippet}
  <p class="quiet"><Path path={task.id} /></p>
  {#if child}
    <dl>
      <dt>For</dt>
      <dd>{ageOf(task)}</dd>
      {#if child.strategy}
        <dt>Strategy</dt>
        <dd>{describeStrategy(task)}: {STRATEGY_TEXTS[child.strategy]}</dd>
      {/if}
      <dt>Restarts</dt>
      <dd>{describeRestarts(child) || 'none'}</dd>
      {#if child.quarantine}
        <dt>Quarantined</dt>
        <dd>{child.quarantine}</dd>
      {/if}
      <dt>Last failure</dt>
      <dd>
        {describeFailure(task) || 'none'}{#if child.lastExit?.location}<br /><span class="quiet">
            {child.lastExit.location}
          </span>{/if}
      </dd>
      {#if child.mailbox}
        {const { depth, capacity, dropped } = $derived(child.mailbox)}
        <dt>Mailbox</dt>
        <dd>
          {formatInteger(depth)} of {formatInteger(capacity)}{dropped > 0n
            ? `, ${formatInteger(dropped)} dropped`
            : ''}
        </dd>
      {/if}
    </dl>
    {#if task.level > 1 && canAdminister(page)}
      <div class="actions">
        {#each actions as action (action)}<GuardedButton
            {page}
            call="ControlChild"
            onclick={() => (pending = action)}
          >
            {ACTION_LABELS[action]}
          </GuardedButton>{/each}
        {#if pending}
          {#key pending}
            {const action = $derived(pending)}
            <Review
              {page}
              call="ControlChild"
              title="{ACTION_LABELS[action]} {task.name}"
              noRetry
              needsLeader={false}
              send={(_, reason) => run(action, reason)}
              onclose={() => (pending = undefined)}
            >
              <p>{preview(action)}</p>
              {#if controlsDevices && action !== ChildAction.RELEASE}<p>
                  Its devices are not controlled meanwhile.
                </p>{/if}
            </Review>
          {/key}
        {/if}
      </div>
    {/if}
    <TaskHistory {page} node={task.node} path={child.path} />
  {/if}
</Panel>

<style>
  dl {
    display: grid;
    grid-template-columns: max-content minmax(0, 1fr);
    gap: 4px 12px;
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
    gap: 8px;
    margin-top: 4px;
  }
</style>
