<!-- One program: the button that starts it, its current run and its queue. -->
<script lang="ts">
  import type { ProgramInfo, RunRecord } from '../../gen/labkeeper/v1/run_record_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import GuardedButton from '../parts/GuardedButton.svelte';
  import Icon from '../parts/Icon.svelte';
  import Link from '../parts/Link.svelte';
  import { canOperate } from '../parts/phone';
  import ActiveRun from './ActiveRun.svelte';
  import Queue from './Queue.svelte';
  import RunForm from './RunForm.svelte';
  import { pathOf } from './runs';

  interface Props {
    page: AppState;
    program: ProgramInfo;
    /**
     * Called after the user has changed something. It receives a run that was started or queued.
     */
    onchange: (added?: RunRecord) => void;
  }
  let { page, program, onchange }: Props = $props();

  let isOpen = $state(false);

  const path = $derived(pathOf(program));
  const denial = $derived(page.access.denial('StartRun', path));

  function close(added?: RunRecord) {
    isOpen = false;
    onchange(added);
  }
</script>

<section class="card" aria-label="Program {program.program}">
  <header>
    <div>
      <h2>
        <Link {page} to={{ page: 'devices', subject: path }}>{program.program}</Link>
        <span class="quiet">{program.segment}</span>
      </h2>
      {#if program.description}<p class="quiet small">{program.description}</p>{/if}
    </div>
    {#if canOperate(page) && !program.problem}
      <GuardedButton
        {page}
        call="StartRun"
        on={path}
        primary={!program.current}
        disabled={!page.config.site}
        onclick={() => (isOpen = true)}
      >
        <Icon name={program.current ? 'plus' : 'play'} />{program.current ? 'Queue …' : 'Start …'}
      </GuardedButton>
    {/if}
  </header>
  {#if program.problem}<p class="quiet">It cannot be started from a form: {program.problem}</p>
  {:else if page.isOperable && !canOperate(page)}
    <p class="quiet small">
      A phone can start a run only if the site file has <code>phone_writes = true</code>.
    </p>
  {:else if page.isOperable && denial}<p class="quiet small" data-testid="lack">{denial}</p>{/if}
  {#if program.current}<div class="current">
      <ActiveRun {page} run={program.current} {onchange} />
    </div>{/if}
  <Queue {page} {program} {onchange} />
  {#if isOpen}<RunForm {page} {program} onclose={close} />{/if}
</section>

<style>
  section {
    display: flex;
    flex-direction: column;
    gap: 8px;
    overflow-wrap: anywhere;
  }
  header {
    display: flex;
    justify-content: space-between;
    align-items: center;
    gap: 8px;
  }
  h2 :global(a) {
    text-decoration: none;
  }
  h2 span {
    margin-left: 4px;
    font-weight: 400;
  }
  code {
    white-space: nowrap;
  }
  .current {
    padding-top: 8px;
    border-top: 1px solid var(--line);
  }
</style>
