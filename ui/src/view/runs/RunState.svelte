<!-- The state of a run. Only a run that is in progress or has failed has a colour. -->
<script lang="ts">
  import { capitalised } from '../../command/progress';
  import type { RunRecord } from '../../gen/labkeeper/v1/run_record_pb.js';
  import { isActive } from './runs';

  let { run }: { run: RunRecord } = $props();
</script>

<span
  class={[
    'chip small',
    { active: isActive(run) && !run.pausedBecause, failed: run.state === 'failed' },
  ]}
  data-testid="run-state"
>
  {run.pausedBecause ? 'Paused' : capitalised(run.state)}
</span>

<style>
  span {
    color: var(--ink2);
  }
  .active,
  .failed {
    border-color: currentColor;
    font-weight: 600;
  }
  .active {
    color: var(--setpoint);
  }
  .failed {
    color: var(--p1);
  }
</style>
