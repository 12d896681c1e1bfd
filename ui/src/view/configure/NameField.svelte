<!-- The name of a new device, tag or route. -->
<script lang="ts">
  import Field from './Field.svelte';

  let { name = $bindable(), placeholder }: { name: string; placeholder: string } = $props();

  const SCHEMA = { type: 'string', description: 'Letters, digits, - and _, without spaces.' };
</script>

<Field
  name="name"
  schema={SCHEMA}
  value={name || undefined}
  onchange={(value) => (name = String(value ?? ''))}
  {placeholder}
  isRequired
/>
