<!--
  Stops a tag's move or long action, without a review. It is pending until the device is at rest.
-->
<script lang="ts">
  import { STEER_WAIT_MS, stopName, untilConfirmed } from '../../command/stop';
  import { RampSteer } from '../../gen/labkeeper/v1/command_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import OperationButton from '../parts/OperationButton.svelte';

  let { page, tag }: { page: AppState; tag: string } = $props();

  const name = $derived(stopName(tag));

  function send(id: string) {
    page.commands.withdraw(tag);
    const request = {
      id,
      tag,
      how: RampSteer.HALT,
      actor: page.operator.actor,
      waitMsMax: STEER_WAIT_MS,
    };
    return untilConfirmed(() => page.client.operations.steer(request));
  }
</script>

<OperationButton {page} call="SteerRamp" on={tag} {name} {send} needsLeader={false}>
  {page.operations.all.get(name)?.isPending ? 'Stopping …' : 'Stop'}
</OperationButton>
