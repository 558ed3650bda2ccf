import type { IdleNotebookGroup } from '../policies/idle-notebook-groups.ts';
import type { Session } from '../state/session.ts';
import type { SchedulerState } from '../state/state.ts';
import { LazyNotebookView } from './lazy-views.ts';

interface Group extends IdleNotebookGroup {
  readonly idleSinceMs: number[];
  readonly notebooks: LazyNotebookView[];
}

/**
 * An open notebook and its group of similar idle notebooks. `group` is undefined while it is busy.
 */
interface Entry {
  readonly notebook: LazyNotebookView;
  group: Group | undefined;
  idleSinceMs: number;
}

/**
 * The sorted lists of open and of idle notebooks that policies read. Each read updates only the
 * sessions that changed since the previous read. The sort orders leave no ties, so a scheduler that
 * is restored from a snapshot builds the same lists.
 */
class NotebookLists {
  /** the open notebooks, by session number */
  readonly open: LazyNotebookView[] = [];
  readonly idleGroups: Group[] = [];
  private readonly entries = new Map<number, Entry>();

  update(state: SchedulerState, session: Session): void {
    const { id } = session;
    const entry = this.entries.get(id) ?? this.addOpen(new LazyNotebookView(state, session));
    if (entry.group !== undefined) this.leaveGroup(entry, entry.group);
    if (session.state === 'closed') {
      this.entries.delete(id);
      this.open.splice(this.open.lastIndexOf(entry.notebook), 1);
    } else if (session.active === -1) this.joinGroup(entry);
  }

  private addOpen(notebook: LazyNotebookView): Entry {
    const entry = { notebook, group: undefined, idleSinceMs: -1 };
    this.entries.set(notebook.session, entry);
    const before = this.open.findLastIndex(({ session }) => session < notebook.session);
    this.open.splice(before + 1, 0, notebook);
    return entry;
  }

  private joinGroup(entry: Entry): void {
    const { notebook } = entry;
    const group = this.groupFor(notebook.gpuMillis, notebook.cells === 0);
    entry.group = group;
    entry.idleSinceMs = notebook.idleSinceMs;
    const at = positionIn(group, entry);
    group.idleSinceMs.splice(at, 0, entry.idleSinceMs);
    group.notebooks.splice(at, 0, notebook);
  }

  private leaveGroup(entry: Entry, group: Group): void {
    const at = positionIn(group, entry);
    group.idleSinceMs.splice(at, 1);
    group.notebooks.splice(at, 1);
    entry.group = undefined;
    if (group.notebooks.length === 0) this.idleGroups.splice(this.idleGroups.indexOf(group), 1);
  }

  private groupFor(gpuMillis: number, isNew: boolean): Group {
    for (const group of this.idleGroups)
      if (group.gpuMillis === gpuMillis && group.isNew === isNew) return group;
    const group = { gpuMillis, isNew, idleSinceMs: [], notebooks: [] };
    this.idleGroups.push(group);
    this.idleGroups.sort((a, b) => a.gpuMillis - b.gpuMillis || Number(a.isNew) - Number(b.isNew));
    return group;
  }
}

/**
 * The index at which the notebook is, or belongs, in a group of idle notebooks. The group is sorted
 * by the time at which each notebook became idle, then by session id.
 */
function positionIn({ idleSinceMs, notebooks }: Group, entry: Entry): number {
  let low = 0;
  let high = notebooks.length;
  while (low < high) {
    const at = (low + high) >>> 1;
    const order =
      idleSinceMs[at]! - entry.idleSinceMs || notebooks[at]!.session - entry.notebook.session;
    if (order < 0) low = at + 1;
    else high = at;
  }
  return low;
}

const LISTS = new WeakMap<SchedulerState, NotebookLists>();

/** Brings the scheduler's lists of notebooks up to date. Every call returns the same lists. */
export function refreshNotebookLists(
  state: SchedulerState,
): Pick<NotebookLists, 'open' | 'idleGroups'> {
  let lists = LISTS.get(state);
  if (lists === undefined) {
    lists = new NotebookLists();
    LISTS.set(state, lists);
  }
  const changed = (state.changedSessions ??= new Set(
    state.sessions.filter((session) => session !== undefined),
  ));
  if (changed.size === 0) return lists;
  for (const session of changed) lists.update(state, session);
  changed.clear();
  return lists;
}
