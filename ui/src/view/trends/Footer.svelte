<!-- The line below the plot: the events and gaps at the cursor, or else the key of the symbols. -->
<script lang="ts">
  let { atCursor, hasError }: { atCursor: string; hasError: boolean } = $props();
</script>

<p class="small quiet" data-testid="readout">
  {#if hasError}<span class="old">Could not load the history. Retrying.</span>{/if}
  {#if atCursor}<span class="annotations">{atCursor}</span>
  {:else}
    <span><i class="commanded"></i>setpoint</span>
    <span><i class="normal"></i>normal</span>
    <span><i class="limit"></i>alarm limit</span>
    <span><i class="taken"></i>takeover</span>
    <span><i class="none"></i>no data</span>
    <span class="hint">
      Drag in the plot or along an axis to zoom, Shift+drag to pan, double-click to reset
    </span>
  {/if}
</p>

<style>
  p {
    flex: 1;
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: 0 16px;
  }
  .annotations {
    color: var(--ink);
    overflow-wrap: anywhere;
  }
  .old {
    padding-left: 8px;
    border-left: 4px solid var(--bad);
  }
  .hint {
    margin-left: auto;
  }
  @media (pointer: coarse), (max-width: 999px) {
    .hint {
      display: none;
    }
  }
  i {
    display: inline-block;
    width: 20px;
    height: 9px;
    margin-right: 5px;
    forced-color-adjust: none;
  }
  .commanded {
    height: 5px;
    border-top: 2px dashed var(--setpoint);
  }
  .normal {
    background: var(--track);
  }
  .limit {
    height: 5px;
    border-top: 1px dashed var(--ink2);
  }
  .taken {
    width: 6px;
    background: var(--normal);
  }
  .none {
    background: repeating-linear-gradient(135deg, transparent 0 3px, var(--normal) 3px 4px);
    border-bottom: 2px solid var(--bad);
  }
</style>
