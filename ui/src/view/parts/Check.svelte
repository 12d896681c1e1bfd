<!-- A checkbox with a label. -->
<script lang="ts">
  let {
    text,
    checked,
    onchange,
  }: { text: string; checked: boolean; onchange: (checked: boolean) => void } = $props();
</script>

<label>
  <input
    type="checkbox"
    {checked}
    onchange={(event) => onchange(event.currentTarget.checked)}
  />{text}
</label>

<style>
  label {
    display: inline-flex;
    align-items: center;
    gap: 6px;
    min-height: 24px;
  }
  input {
    min-height: 0;
    margin: 0;
    accent-color: var(--ink);
  }
  @media (max-width: 699px) {
    label {
      min-height: 44px;
    }
  }
</style>
