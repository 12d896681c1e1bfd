<!-- The settings of the selected card. The field that a new card needs comes first. -->
<script lang="ts">
  import { isWritable } from '../../../command/entry';
  import { humanize } from '../../../format/alarm';
  import type { Card } from '../../../gen/labkeeper/v1/screen_pb.js';
  import type { AppState } from '../../../state/page.svelte';
  import Icon from '../../parts/Icon.svelte';
  import Panel from '../../parts/Panel.svelte';
  import Tabs from '../../parts/Tabs.svelte';
  import TagPicker from '../../parts/TagPicker.svelte';
  import { headingOf } from '../cards';
  import PresetField from './PresetField.svelte';
  import TagChip from './TagChip.svelte';
  import TrendFields from './TrendFields.svelte';

  interface Props {
    page: AppState;
    card: Card;
    problem: string;
    /** `field` is given for typed text, so that a word is one undo step. */
    onchange: (change: Partial<Card>, field?: string) => void;
    oncopy: () => void;
    onclose: () => void;
  }
  let { page, card, problem, onchange, oncopy, onclose }: Props = $props();

  const WIDTHS = ['¼', '½', '¾', 'Full'].map((text, i) => ({ name: `${i + 1}`, text }));

  const { type, tags } = $derived(card);
  const devices = $derived(
    Object.entries(page.config.site?.devices ?? {}).map(
      ([name, { segment }]) => `${segment}/${name}`,
    ),
  );

  function canSet(tag: string) {
    const config = page.config.tagOf(tag);
    return config !== undefined && isWritable(config);
  }

  const addSelector = (selector: string) => onchange({ tags: [...new Set([...tags, selector])] });

  function addDevice({ currentTarget: select }: { currentTarget: HTMLSelectElement }) {
    addSelector(type === 'table' ? `${select.value}/*` : select.value);
    select.value = '';
  }
</script>

<Panel title="{humanize(type)} card">
  {#snippet side()}
    <span class="buttons">
      <button class="ghost icon" aria-label="Duplicate" title="Duplicate" onclick={oncopy}>
        <Icon name="copy" />
      </button>
      <button class="ghost" onclick={onclose}><Icon name="check" /> Done</button>
    </span>
  {/snippet}
  <div class="fields">
    {#if problem}<p class="error-text" role="alert">{problem}</p>{/if}
    {#if type === 'value' || type === 'setpoint'}
      <TagPicker
        {page}
        label={card.tag ? 'Choose another tag' : 'Search for a tag'}
        filter={type === 'setpoint' ? canSet : undefined}
        onpick={(tag) => onchange({ tag })}
      />
      {#if card.tag}<TagChip {page} tag={card.tag} onremove={() => onchange({ tag: '' })} />{/if}
      {#if type === 'setpoint'}
        <div class="form-field">Readback, if it is another tag</div>
        {#if card.readback}<TagChip
            {page}
            tag={card.readback}
            onremove={() => onchange({ readback: '' })}
          />
        {:else}<TagPicker
            {page}
            label="Search for a readback"
            onpick={(readback) => onchange({ readback })}
          />{/if}
      {/if}
    {:else if type === 'trend'}
      <TrendFields {page} {card} {onchange} />
    {:else if type === 'table' || type === 'alarms' || type === 'notes'}
      {#if type !== 'table'}<p class="quiet">
          Without tags or devices, the card shows the {type} of the whole site.
        </p>{/if}
      <TagPicker
        {page}
        label="Add a tag or a pattern"
        acceptsGlobs
        filter={(tag) => !tags.includes(tag)}
        onpick={addSelector}
      />
      <select aria-label="Add a whole device" onchange={addDevice}>
        <option value="">Add a whole device …</option>
        {#each devices.toSorted() as device (device)}<option>{device}</option>{/each}
      </select>
      {#each new Set(tags) as tag (tag)}<TagChip
          {page}
          {tag}
          onremove={() => onchange({ tags: tags.filter((each) => each !== tag) })}
        />{/each}
    {:else if type === 'preset'}
      <PresetField {page} preset={card.preset} onchange={(preset) => onchange({ preset })} />
    {:else if type === 'text' || type === 'heading'}
      <label class="form-field">
        Text
        <textarea
          rows={type === 'text' ? 6 : 1}
          data-focus
          value={card.text}
          oninput={(event) => onchange({ text: event.currentTarget.value }, 'text')}></textarea>
      </label>
    {/if}
    {#if type !== 'heading'}
      <label class="form-field">
        Title
        <input
          value={card.title}
          placeholder={type === 'text' || type === 'drawing'
            ? 'optional'
            : headingOf(card, page.config.site).title}
          oninput={(event) => onchange({ title: event.currentTarget.value }, 'title')}
        />
      </label>
    {/if}
    <div class="form-field">
      Width
      <Tabs
        label="Width"
        options={WIDTHS}
        chosen={String(card.width)}
        onchoose={(width) => onchange({ width: Number(width) })}
      />
    </div>
  </div>
</Panel>

<style>
  .buttons {
    display: flex;
    margin: -4px -6px 0 0;
  }
  .fields {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: 8px;
    padding-bottom: 4px;
  }
</style>
