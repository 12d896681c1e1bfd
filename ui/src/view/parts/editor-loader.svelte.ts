// Loads the script with the editors. The first values do not wait for it.
//
// It can come only from the node that served the page, and that node may die. It is therefore
// fetched as soon as the values have arrived.

export type Editors = typeof import('../editors');

class EditorLoader {
  editors = $state.raw<Editors>();
  /** A browser does not repeat a failed import, so only a new page can recover. */
  hasFailed = $state(false);
  private loading: Promise<void> | undefined;

  load = (): Promise<void> =>
    (this.loading ??= import('../editors').then(
      (editors) => void (this.editors = editors),
      () => void (this.hasFailed = true),
    ));
}

export const editorLoader = new EditorLoader();
