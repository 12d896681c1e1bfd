// Tracks the tags that are updated at a higher rate, such as those on screen, and maps them to
// their index among all tags. This module does no I/O.

export class FastTags {
  /** The generation of these tags' frames. Undefined while there are no such tags. */
  generation: number | undefined;

  private tags: string[] = [];
  /** The index among all tags of each tag in `tags`. */
  private indexes: (number | undefined)[] = [];
  private readonly followed = new Set<number>();

  /** Loads the list of tags, or its next part. */
  load(
    generation: number,
    first: number,
    tags: readonly string[],
    indexOf: (tag: string) => number | undefined,
  ): void {
    this.tags = [...this.tags.slice(0, first), ...tags];
    this.generation = generation;
    this.reindex(indexOf);
  }

  /** Recomputes the indexes after the list of all tags or its order has changed. */
  reindex(indexOf: (tag: string) => number | undefined): void {
    this.indexes = this.tags.map(indexOf);
    this.followed.clear();
    for (const index of this.indexes) if (index !== undefined) this.followed.add(index);
  }

  /** Clears the list. The tags return to the normal rate. */
  clear(): void {
    this.generation = undefined;
    this.tags = [];
    this.reindex(() => undefined);
  }

  /**
   * Maps an index in this list to the index among all tags. Returns undefined if the tag is not
   * there.
   */
  indexOf(fastIndex: number): number | undefined {
    return this.indexes[fastIndex];
  }

  /** Checks whether the tag with this index among all tags is in the list. */
  has(index: number): boolean {
    return this.followed.has(index);
  }
}
