<!-- A button that sends a fixed command to the demo's simulated equipment, without a review. -->
<script lang="ts">
  import { create, type MessageInitShape } from '@bufbuild/protobuf';
  import { SetSetpointRequestSchema, WaitLevel } from '../../gen/labkeeper/v1/command_pb.js';
  import type { ValueSchema } from '../../gen/labkeeper/v1/value_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import OperationButton from '../parts/OperationButton.svelte';

  interface Props {
    page: AppState;
    text: string;
    tag: string;
    value: MessageInitShape<typeof ValueSchema>;
    rampPerS?: number;
  }
  let { page, text, tag, value, rampPerS }: Props = $props();

  /** The command outlasts a takeover, in ms. */
  const DEADLINE_MS = 10_000;

  function send(id: string) {
    const request = create(SetSetpointRequestSchema, {
      id,
      tag,
      value,
      ...(rampPerS && { rampPerS }),
      actor: page.operator.actor,
      deadlineUnixMs: BigInt(Math.round(page.site.live() + DEADLINE_MS)),
      wait: WaitLevel.COMMITTED,
      waitMsMax: DEADLINE_MS,
    });
    return page.client.setSetpoint(request);
  }
</script>

<OperationButton {page} call="SetSetpoint" on={tag} name="demo {text}" {send}>
  {text}
</OperationButton>
