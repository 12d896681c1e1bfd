<!-- The user's own password, sessions and tokens. An admin sees those of all users. -->
<script lang="ts" module>
  export const title = 'Users';
  export const digit = 0;
  export const isSecondary = true;
  export const replay = 'none';
  export const audience = 'users';
</script>

<script lang="ts">
  import { untrack } from 'svelte';
  import { denialReason } from '../../access/permissions';
  import { uuidV7 } from '../../command/uuid';
  import { formatDate } from '../../format/time';
  import { Query } from '../../state/query.svelte';
  import type { AppState } from '../../state/page.svelte';
  import Form from '../access/Form.svelte';
  import InfoTable from '../parts/InfoTable.svelte';
  import QueryResult from '../parts/QueryResult.svelte';
  import Panel from '../parts/Panel.svelte';
  import {
    ADD,
    ADD_GROUP,
    groupForms,
    OWN_PASSWORD,
    revokeForm,
    tokenForm,
    type FormSpec,
    userForms,
  } from './forms';

  let { page }: { page: AppState } = $props();

  /** Refresh interval, in ms. */
  const EVERY_MS = 5_000;
  const REASON = { name: 'reason', label: 'Reason', hint: 'optional', isOptional: true };

  const { access, client, timer } = untrack(() => page);
  const users = new Query(client.auth.listUsers, timer, EVERY_MS);
  const groups = new Query(client.auth.listGroups, timer, EVERY_MS);
  const tokens = new Query(client.auth.listTokens, timer, EVERY_MS);

  let form = $state.raw<FormSpec>();
  /** The token that was just created. */
  let newToken = $state('');

  const grants = $derived(access.me?.grants ?? []);
  const isAdmin = $derived(!denialReason(grants, 'ListPeople', []));
  const provider = $derived(isAdmin ? access.me?.oidcLabel : '');
  // Reload whenever a form closes.
  $effect(() => (isAdmin && !form ? users.start() : undefined));
  $effect(() => (provider && !form ? groups.start() : undefined));
  $effect(() => (form ? undefined : tokens.start()));

  /** A time before the lists were read that have filled the form: UTC, ms. */
  let readMs = 0;

  function open(chosen: FormSpec) {
    // The lists are not refreshed while a form is open.
    if (!form) readMs = timer.siteMs() - 2 * EVERY_MS;
    form = chosen;
  }

  async function send(field: (name: string) => string) {
    const common = { id: uuidV7(timer.siteMs()), reason: field('reason') };
    const response = await form?.send(client.auth, field, common, readMs);
    newToken = response && 'token' in response ? String(response.token) : '';
    form = undefined;
  }

  const formatTime = (ms: bigint) => (ms ? formatDate(Number(ms)).slice(0, 16) : '');
</script>

{#snippet buttons(forms: (FormSpec | false)[])}
  <div class="buttons">
    {#each forms.filter((each) => !!each) as each}<button onclick={() => open(each)}>
        {each.verb}
      </button>{/each}
  </div>
{/snippet}

<div class="all">
  {#if newToken}
    <Panel title="The new token" subtitle="is shown only once">
      <p><code>{newToken}</code></p>
    </Panel>
  {/if}
  {#if form}
    {#key form}
      <Panel title="{form.verb} {form.subject}">
        <p>{form.note}</p>
        <Form title={form.verb} fields={[...form.fields, REASON]} {send}>
          <button type="button" onclick={() => (form = undefined)}>Cancel</button>
        </Form>
      </Panel>
    {/key}
  {/if}
  <Panel title="Users">
    {#if isAdmin}
      <QueryResult query={users} subject="The list of users">
        {#snippet children(rows)}
          <InfoTable
            label="Users"
            heads={['Name', 'Grants', 'Login', 'Actions']}
            {rows}
            idOf={({ name }) => name}
          >
            {#snippet cells(user)}
              <th scope="row">{user.name}</th>
              <td data-head="Grants">{user.grants.join(', ')}</td>
              <td data-head="Login">
                {user.disabled
                  ? 'disabled'
                  : user.source !== 'local'
                    ? 'oidc'
                    : user.hasPassword
                      ? 'password'
                      : 'tokens only'}
              </td>
              <td data-head="Actions">
                {@render buttons(userForms(user, access.isSession && user.name === access.name))}
              </td>
            {/snippet}
          </InfoTable>
        {/snippet}
      </QueryResult>
    {:else}
      <p>You have: {grants.join(', ')}. Only an admin can see other users.</p>
    {/if}
    {@render buttons([isAdmin && ADD, access.me?.proof === 'password' && OWN_PASSWORD])}
  </Panel>
  {#if provider}
    <Panel title="Groups of {provider}">
      <QueryResult query={groups} subject="The list of groups">
        {#snippet children(rows)}
          <InfoTable
            label="Groups"
            heads={['Group', 'Grants', 'Actions']}
            {rows}
            idOf={({ name }) => name}
          >
            {#snippet cells(group)}
              <th scope="row">{group.name}</th>
              <td data-head="Grants">{group.grants.join(', ')}</td>
              <td data-head="Actions">{@render buttons(groupForms(group))}</td>
            {/snippet}
          </InfoTable>
        {/snippet}
      </QueryResult>
      {@render buttons([ADD_GROUP])}
    </Panel>
  {/if}
  <Panel title="Tokens and sessions">
    <QueryResult query={tokens} subject="The list of tokens">
      {#snippet children(rows)}
        <InfoTable
          label="Tokens"
          heads={['Label', 'Owner', 'Grants', 'Used', 'Expires', 'Actions']}
          {rows}
          idOf={({ tokenId }) => tokenId}
        >
          {#snippet cells(token)}
            <th scope="row">
              {token.label || 'session'}
              <span class="quiet small">
                {token.tokenId === access.me?.tokenId ? 'this one' : token.tokenId}
              </span>
              <b>{token.exposed ? 'Exposed: revoke it' : ''}</b>
            </th>
            <td data-head="Owner">{token.person || 'site'}</td>
            <td data-head="Grants">{token.grants.join(', ') || `as ${token.person}`}</td>
            <td data-head="Used">{formatTime(token.usedUnixMs)}</td>
            <td data-head="Expires">{formatTime(token.endsUnixMs)}</td>
            <td data-head="Actions">{@render buttons([revokeForm(token)])}</td>
          {/snippet}
        </InfoTable>
      {/snippet}
    </QueryResult>
    {@render buttons([
      (isAdmin || access.isSession) && tokenForm(false),
      isAdmin && tokenForm(true),
    ])}
  </Panel>
</div>

<style>
  .all {
    display: grid;
    gap: 10px;
  }
  .all :is(th, td) {
    vertical-align: baseline;
    overflow-wrap: anywhere;
  }
  .buttons {
    display: flex;
    flex-wrap: wrap;
    gap: 6px;
  }
  code {
    user-select: all;
  }
  b {
    color: var(--p2);
  }
</style>
