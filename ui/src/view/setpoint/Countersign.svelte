<!--
  The countersignature form for a tag that needs two users. The second user logs in only to sign,
  and the tab's session does not change. A user of the OpenID Connect provider has no password here,
  and signs from their own session.
-->
<script lang="ts">
  import { formatSetpoint } from '../../command/entry';
  import { formatUnit } from '../../format/number';
  import type { ExplainTagResponse } from '../../gen/labkeeper/v1/interlock_pb.js';
  import type { TagReading } from '../../gen/labkeeper/v1/tag_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import Form, { NAME, PASSWORD } from '../access/Form.svelte';

  interface Props {
    page: AppState;
    reading: TagReading;
    selection: NonNullable<ExplainTagResponse['selection']>;
    ondone: () => void;
  }
  let { page, reading, selection, ondone }: Props = $props();

  const { id, actor, value, countersignedBy } = $derived(selection);

  async function send(field: (name: string) => string) {
    const { auth, operations } = page.client;
    // Sign the selection that is displayed now, even if it changes while the password is checked.
    const displayed = { id, tag: reading.tag, value };
    const { token } = await auth.logIn({ name: field('name').trim(), password: field('password') });
    await operations
      .countersign(displayed, { token })
      .finally(() => auth.logOut(token).catch(() => {}));
    ondone();
  }

  async function signWithOwnSession() {
    await page.client.operations.countersign(
      { id, tag: reading.tag, value },
      { token: page.access.token },
    );
    ondone();
  }
</script>

<p data-testid="second">
  {actor} has selected <b>{formatSetpoint(value, reading.labels)} {formatUnit(reading.unit)}</b>.
  {countersignedBy ? `${countersignedBy} has countersigned.` : 'A second user must countersign it.'}
</p>
{#if !countersignedBy}
  {#key id}
    {#if page.access.me?.proof === 'oidc' && page.access.name !== actor}
      <Form
        title="Countersign as {page.access.name}"
        fields={[]}
        send={signWithOwnSession}
        keepsFocus
      />
    {:else}
      <Form title="Countersign" fields={[NAME, PASSWORD]} {send} keepsFocus />
      {#if page.access.me?.oidcLabel}<p class="quiet small">
          A user of {page.access.me.oidcLabel} countersigns in their own browser.
        </p>{/if}
    {/if}
  {/key}
{/if}
