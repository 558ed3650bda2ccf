import type { ClusterView, NotebookView } from './views.ts';

/** Notebooks without a running or waiting cell that have equal `gpuMillis`, longest idle first. */
export interface IdleNotebookGroup {
  readonly gpuMillis: number;
  /** true if none of the notebooks has run a cell, false if all have */
  readonly isNew: boolean;
  readonly notebooks: readonly NotebookView[];
  /** the `idleSinceMs` of each notebook, ascending, for counting notebooks by binary search */
  readonly idleSinceMs: readonly number[];
}

/** A view with the scheduler's index of idle notebooks, which only built-in policies get. */
export interface ViewWithIdleGroups extends ClusterView {
  readonly idleGroups?: readonly IdleNotebookGroup[] | undefined;
}

/**
 * The view's idle notebooks in groups. A policy file that calls a built-in policy's functions
 * passes a view without `idleGroups`, and then each notebook is a group of its own.
 */
export function idleGroupsOf(view: ViewWithIdleGroups): readonly IdleNotebookGroup[] {
  if (view.idleGroups !== undefined) return view.idleGroups;
  return view.notebooks
    .filter(({ state }) => state !== 'busy')
    .map((notebook) => ({
      gpuMillis: notebook.gpuMillis,
      isNew: notebook.cells === 0,
      notebooks: [notebook],
      idleSinceMs: [notebook.idleSinceMs],
    }));
}
