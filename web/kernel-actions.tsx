import { signal } from '@preact/signals';
import { isNotebookStalled } from '../core/status/notebook-state.ts';
import type { MigrateAnswer } from '../live/protocol/api/admin-types.ts';
import { hibernationStepText, RESPOND_ASYNC } from '../live/protocol/api/hibernation-progress.ts';
import { kernelRiskOfHostStop } from '../live/protocol/api/host-stop-risks.ts';
import { Dialog } from './dialog.tsx';
import { waitTimeText } from './display-text.ts';
import { requestGateway } from './gateway-request.ts';
import type { NotebookRow } from './host-and-notebook-rows.ts';
import { shownDashboardView } from './model/signals.ts';
import { systemStatus } from './system-status.ts';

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
  /** Performs the action. Resolves with a success message, unless the status has the outcome. */
  readonly run: (id: string, target: string) => Promise<string | undefined>;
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
    warning: ({ held, host }) =>
      held.length > 0
        ? `Only a standby can move. Cells go on running on ${host}, because a new process would lose something.`
        : 'One replica moves to another host, with all variables. Nothing is lost, and cells run meanwhile.',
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
    warning: (row) =>
      `The kernel’s processes stop, which frees their memory. The next cell restores the saved variables.${isOthers(row) ? ` ${row.user} is told who did this.` : ''}`,
    losesHeld: true,
    whyNot: (row) => row.kernel?.noSleep ?? '',
    doing: 'Hibernating …',
    run: async (id) =>
      void (await requestGateway(`${own(id)}/sleep`, 'POST', { force: true }, RESPOND_ASYNC)),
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
  /** '' if the gateway's status has the outcome */
  readonly text: string;
  readonly state: 'doing' | 'done' | 'failed';
  /** the gateway records it, so it has its own line under Activity */
  readonly isRecorded: boolean;
}

const MAX_DEEDS = 100;
/** How long a notebook's row shows a success message. Failures do not expire. */
const TOLD_MS = 60_000;
/** The actions that the user has taken on this page, newest first. */
export const userActions = signal<readonly UserAction[]>([]);
/** The action that waits for its confirmation. `label` replaces the title of the action. */
const asked = signal<{ name: Name; row: NotebookRow; label?: string } | undefined>(undefined);

async function act(name: Name, row: NotebookRow, target: string): Promise<void> {
  const { doing, run, title } = ACTIONS[name];
  const { id, name: notebook } = row;
  const number = (userActions.value[0]?.number ?? 0) + 1;
  const notify = (state: UserAction['state'], text: string | undefined): void => {
    const others = userActions.value.filter((deed) => deed.number !== number);
    const isRecorded = state !== 'failed' && name !== 'move' && isOthers(row);
    const deed = {
      number,
      at: Date.now(),
      id,
      name: notebook,
      text: text ?? '',
      state,
      isRecorded: isRecorded || text === undefined,
    };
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

/** The progress or outcome of a request to hibernate, while the notebook's state agrees with it. */
function hibernationResult({
  kernel,
  state,
}: NotebookRow): Pick<UserAction, 'state' | 'text'> | undefined {
  if (kernel?.hibernation === undefined) return undefined;
  const { by, elapsedMs, refusal } = kernel.hibernation;
  const step = hibernationStepText(kernel.hibernation);
  const time = waitTimeText(Math.ceil(elapsedMs / 1_000) * 1_000);
  if (step !== undefined)
    return { state: 'doing', text: `Hibernating for ${time}, as ${by} asked: ${step} …` };
  if (state.is === 'hibernated')
    return refusal ? undefined : { state: 'done', text: `Hibernated by ${by}.` };
  const failed = `The last request to hibernate, by ${by}, failed`;
  return refusal && { state: 'failed', text: `${failed}: ${refusal.message}. ${refusal.hint}` };
}

/** The result of the user's last action on a notebook, or of anybody's request to hibernate it. */
export function LastActionResult({ row }: { row: NotebookRow }) {
  const last = userActions.value.find((each) => each.id === row.id);
  const isOld = last?.state === 'done' && Date.now() - last.at > TOLD_MS;
  const hibernation = hibernationResult(row);
  const isOwnShown = last?.text && !isOld && hibernation?.state !== 'doing';
  // Hide the action's result while a past moment is shown: it would contradict the state shown.
  const deed = shownDashboardView.value?.isPast ? undefined : isOwnShown ? last : hibernation;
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

/** The button that ends a process which keeps its host from being drained. */
export function EndAnywayButton({ row }: { row: NotebookRow }) {
  const name = row.kernel?.saving?.state === 'unsupported' ? 'end' : 'sleep';
  const label = `${ACTIONS[name].title} anyway`;
  const why = ACTIONS[name].whyNot(row);
  return (
    <button
      type="button"
      aria-label={`${label}: ${row.name}`}
      disabled={why !== ''}
      title={why}
      onClick={() => {
        asked.value = { name, row, label };
      }}
    >
      {label}
    </button>
  );
}

/** Why a move would not help or cannot happen; '' if it can. */
function whyNoMove({ kernel }: NotebookRow, targets: readonly string[]): string {
  const blocked = systemStatus.value?.hosts.find(
    ({ id, isDrained }) => isDrained && kernel && kernelRiskOfHostStop(kernel, id)?.isLasting,
  );
  if (blocked !== undefined)
    return `This notebook cannot leave ${blocked.id}, which is draining, because a new process would lose something. To free the host anyway, hibernate the notebook or shut it down.`;
  return targets.length === 0 ? 'Every available host already has a replica of this kernel.' : '';
}

function forget(): void {
  asked.value = undefined;
}

/** Confirmation dialog for an action. `hosts` are the possible migration targets. */
export function ActionConfirmDialog({ hosts }: { hosts: readonly string[] }) {
  const question = asked.value;
  if (question === undefined) return null;
  const { name, row, label: title = ACTIONS[name].title } = question;
  const { warning, losesHeld } = ACTIONS[name];
  const targets = hosts.filter((host) => !row.hosts.includes(host));
  const whyStuck = name === 'move' ? whyNoMove(row, targets) : '';
  const isStuck = whyStuck !== '';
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
      <p>{whyStuck || warning(row)}</p>
      {losesHeld && row.held.length > 0 && <p>These cannot be saved, and will be lost:</p>}
      {losesHeld && <HeldList row={row} />}
      {name === 'move' && !isStuck && <Target hosts={targets} />}
    </Dialog>
  );
}

/** What ending a notebook's process would lose. */
export function HeldList({ row: { held } }: { row: NotebookRow }) {
  if (held.length === 0) return null;
  return (
    <ul class="held">
      {held.map((each) => (
        <li key={each}>{each}</li>
      ))}
    </ul>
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
