import { signal } from '@preact/signals';
import { isNotebookStalled } from '../core/status/notebook-state.ts';
import type { MigrateAnswer } from '../live/protocol/api/admin-types.ts';
import { Dialog } from './dialog.tsx';
import { requestGateway } from './gateway-request.ts';
import type { NotebookRow } from './host-and-notebook-rows.ts';
import { shownDashboardView } from './model/signals.ts';
import { systemStatus } from './status-polling.ts';

/** Something that a user can do to a notebook. */
interface Action {
  readonly title: string;
  /** confirmation text: what will happen, and what will be lost */
  readonly warning: (row: NotebookRow) => string;
  /** true if the action destroys the kernel's unsavable values, which the dialog then lists */
  readonly losesHeld: boolean;
  /** why the action is unavailable now; '' if it is available */
  readonly whyNot: (row: NotebookRow) => string;
  readonly doing: string;
  /** Performs the action, and resolves with a success message. */
  readonly run: (id: string, target: string) => Promise<string>;
}

const kernel = (id: string): string => `api/kernels/${encodeURIComponent(id)}`;
const own = (id: string): string => `nbos/kernels/${encodeURIComponent(id)}`;

const isOthers = (row: NotebookRow): boolean => row.user !== systemStatus.value?.user?.id;

const ACTIONS = {
  interrupt: {
    title: 'Interrupt',
    warning: (row) =>
      row.kernel?.job
        ? 'A running job gets SIGINT, and a waiting job is cancelled.'
        : 'The current cell stops with an error, and queued cells are cancelled. Variables ' +
          'keep their current values.',
    losesHeld: false,
    whyNot: ({ state }) =>
      state.is === 'running' || isNotebookStalled(state) ? '' : 'No cell is running or waiting.',
    doing: 'Interrupting …',
    run: async (id) => {
      await requestGateway(`${kernel(id)}/interrupt`, 'POST');
      return 'Kernel interrupted.';
    },
  },
  restart: {
    title: 'Restart',
    warning: (row) =>
      isOthers(row) && row.kernel?.keptDays
        ? `Any running cell stops, and the kernel starts empty. ${row.user} is told who did this, and can get the saved variables back for ${row.kernel.keptDays} days.`
        : 'Any running cell stops, and all variables are lost. The notebook file is not changed.',
    losesHeld: false,
    whyNot: (row) => (row.kernel?.job ? 'Start a job again with nbos run.' : ''),
    doing: 'Restarting …',
    run: async (id) => {
      await requestGateway(`${kernel(id)}/restart`, 'POST');
      return 'Kernel restarted.';
    },
  },
  move: {
    title: 'Move',
    warning: () =>
      'One replica moves to another host, with all variables. Nothing is lost, and cells run ' +
      'meanwhile.',
    losesHeld: false,
    whyNot: (row) => {
      if (row.kernel?.job) return 'A job stays on its host.';
      return row.hosts.length === 0 ? 'This kernel has no replica to move.' : '';
    },
    doing: 'Moving …',
    run: async (id, to) => {
      const wanted = to === '' ? {} : { to };
      const moved = await requestGateway<MigrateAnswer>(`${own(id)}/migrate`, 'POST', wanted);
      return `Moved a replica from ${moved.from} to ${moved.to}.`;
    },
  },
  sleep: {
    title: 'Hibernate',
    warning: () =>
      'The kernel’s processes stop, which frees their memory. Saved variables are restored when ' +
      'you run the next cell.',
    losesHeld: true,
    whyNot: (row) => row.kernel?.noSleep ?? '',
    doing: 'Hibernating …',
    run: async (id) => {
      await requestGateway(`${own(id)}/sleep`, 'POST', { force: true });
      return 'Kernel hibernated.';
    },
  },
  end: {
    title: 'Shut down',
    warning: (row) => {
      if (row.kernel?.job) return 'The job is killed at once. nbos cancel would let it clean up.';
      const days = row.kernel?.keptDays ?? 0;
      const kept = `Its variables are kept for ${days} days: the reopened notebook starts empty, and offers them.`;
      return `Any running cell stops. ${days === 0 ? 'All its variables are lost.' : kept}`;
    },
    losesHeld: true,
    whyNot: () => '',
    doing: 'Shutting down …',
    run: async (id) => {
      await requestGateway(`${kernel(id)}?stop`, 'DELETE');
      return 'Kernel shut down.';
    },
  },
} as const satisfies Record<string, Action>;
type Name = keyof typeof ACTIONS;

/** An action that the user took on this page, shown in the notebook's row and under Activity. */
export interface UserAction {
  readonly number: number;
  readonly at: number;
  readonly id: string;
  readonly name: string;
  readonly text: string;
  readonly state: 'doing' | 'done' | 'failed';
  /** the gateway records it as an intervention, which has its own line under Activity */
  readonly isRecorded: boolean;
}

const MAX_DEEDS = 100;
/** How long a notebook's row shows a success message. Failures do not expire. */
const TOLD_MS = 60_000;
/** The actions that the user has taken on this page, newest first. */
export const userActions = signal<readonly UserAction[]>([]);
const asked = signal<{ name: Name; row: NotebookRow } | undefined>(undefined);

async function act(name: Name, row: NotebookRow, target: string): Promise<void> {
  const { doing, run, title } = ACTIONS[name];
  const { id, name: notebook } = row;
  const number = (userActions.value[0]?.number ?? 0) + 1;
  const notify = (state: UserAction['state'], text: string): void => {
    const others = userActions.value.filter((deed) => deed.number !== number);
    const isRecorded = state !== 'failed' && name !== 'move' && isOthers(row);
    const deed = { number, at: Date.now(), id, name: notebook, text, state, isRecorded };
    userActions.value = [deed, ...others].slice(0, MAX_DEEDS);
  };
  notify('doing', doing);
  try {
    notify('done', await run(id, target));
  } catch (error) {
    const why = (error as Error).message.replace(`kernel ${id}: `, '');
    notify('failed', `${title} failed: ${why}`);
  }
}

/** The result of the user's last action on a notebook. */
export function LastActionResult({ id }: { id: string }) {
  const last = userActions.value.find((each) => each.id === id);
  const isOld = last?.state === 'done' && Date.now() - last.at > TOLD_MS;
  // Hide the action's result while a past moment is shown: it would contradict the state shown.
  const deed = isOld || shownDashboardView.value?.isPast ? undefined : last;
  return (
    <small role="status" class={deed === undefined ? 'hidden' : `outcome ${deed.state}`}>
      {deed?.text}
    </small>
  );
}

/** The buttons that interrupt, restart, move, hibernate or shut down a notebook's kernel. */
export function KernelActionButtons({ row }: { row: NotebookRow }) {
  return (
    <div class="actions">
      {(Object.keys(ACTIONS) as Name[]).map((name) => {
        const why = ACTIONS[name].whyNot(row);
        return (
          <button
            key={name}
            type="button"
            disabled={why !== ''}
            title={why}
            onClick={() => {
              asked.value = { name, row };
            }}
          >
            {ACTIONS[name].title}
          </button>
        );
      })}
    </div>
  );
}

function forget(): void {
  asked.value = undefined;
}

/** Confirmation dialog for an action. `hosts` are the possible migration targets. */
export function ActionConfirmDialog({ hosts }: { hosts: readonly string[] }) {
  const question = asked.value;
  if (question === undefined) return null;
  const { name, row } = question;
  const { title, warning, losesHeld } = ACTIONS[name];
  const targets = hosts.filter((host) => !row.hosts.includes(host));
  const isStuck = name === 'move' && targets.length === 0;
  // The notebook's row shows how the action goes.
  const send = async (form: FormData): Promise<void> =>
    void act(name, row, String(form.get('host') ?? ''));
  return (
    <Dialog
      title={`${title}: ${row.name}`}
      action={title}
      isDisabled={isStuck}
      onSubmit={send}
      onClose={forget}
    >
      <p>{isStuck ? 'Every available host already has a replica of this kernel.' : warning(row)}</p>
      {losesHeld && row.held.length > 0 && <Lost held={row.held} />}
      {name === 'move' && !isStuck && <Target hosts={targets} />}
    </Dialog>
  );
}

function Lost({ held }: { held: readonly string[] }) {
  return (
    <>
      <p>These cannot be saved, and will be lost:</p>
      <ul class="held">
        {held.map((each) => (
          <li key={each}>{each}</li>
        ))}
      </ul>
    </>
  );
}

function Target({ hosts }: { hosts: readonly string[] }) {
  return (
    <label>
      To{' '}
      <select name="host">
        <option value="">the best available host</option>
        {hosts.map((host) => (
          <option key={host}>{host}</option>
        ))}
      </select>
    </label>
  );
}
