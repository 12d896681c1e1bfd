<!-- The button that resets a latched interlock. It is absent in any other state. -->
<script lang="ts">
  import type { InterlockStatus } from '../../gen/labkeeper/v1/interlock_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import OperationButton from './OperationButton.svelte';
  import { canOperate } from './phone';

  let { page, status }: { page: AppState; status: InterlockStatus | undefined } = $props();
</script>

{#if status?.state === 'latched' && canOperate(page)}
  {const interlock = $derived(status.name)}
  <OperationButton
    {page}
    call="ResetInterlock"
    on={status.tags}
    name="reset {interlock}"
    primary
    appears
    send={(id) =>
      page.client.operations.resetInterlock({ id, interlock, actor: page.operator.actor })}
  >
    Reset
  </OperationButton>
{/if}
