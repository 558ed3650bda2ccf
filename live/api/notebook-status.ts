import type { ForkAnswer, ForkRequest } from '../wire/fork.ts';
import type { SavingStatus } from './saving-status.ts';

/** What the gateway tells a notebook about its own kernel. docs/notebooks.md has the messages. */

/** In `supported_features` of a kernel_info_reply: the gateway answers `NOTEBOOK_REQUEST`. */
export const FEATURE = 'notebookos';
export const NOTEBOOK_REQUEST = 'nbos_notebook_request';
export const NOTEBOOK_REPLY = 'nbos_notebook_reply';
/** Type of the iopub message that has a cell's `msgId` and its `CellOutputs`. */
export const CELL_OUTPUTS = 'nbos_cell_outputs';

/** An empty request changes nothing, and does not count as use of the kernel. */
export interface NotebookRequest {
  /** as `%gpus` */
  gpus?: number;
  /** as `nbos sleep`, or with `force` as `nbos sleep --force` */
  hibernate?: true | 'force';
  /** whether cells continue after a shutdown, as with `# nbos: detach` */
  keepsRunning?: boolean;
  /** asks for `cells` in the reply */
  cells?: true;
  /**
   * The msg_id of a cell whose outputs so far are wanted. They come on iopub, so that the cell's
   * messages before them are included and those after them are not.
   */
  outputs?: string;
  /** `finished` from before a save of the notebook: `cells` need not list those cells again */
  saved?: number;
  /** as `nbos fork`; the reply has `fork` */
  fork?: ForkRequest;
}

/** An execute_request that is open, or has finished since its notebook was saved. */
export interface RecentCell {
  msgId: string;
  /** the client that sent it */
  session: string;
  cellId: string;
  code: string;
}

export interface CellOutputs {
  isOver: boolean;
  /** null until the cell starts */
  count: number | null;
  /** iopub messages that rebuild the outputs */
  messages: { type: string; content: Record<string, unknown> }[];
}

export type NotebookReply =
  | ({ status: 'ok'; cells?: RecentCell[]; fork?: ForkAnswer } & NotebookStatus)
  | { status: 'error'; ename: string; evalue: string; traceback: string[] };

export interface NotebookStatus {
  state: 'starting' | 'idle' | 'waiting' | 'running' | 'suspended' | 'hibernated';
  /** why the first cell waits or is suspended; '' otherwise */
  reason: string;
  /** host of the process that runs cells; '' when there is none */
  host: string;
  gpus: {
    /** what a cell without a hint takes */
    each: number;
    /** what the running or the first waiting cell takes */
    asked: number;
    held: number;
    /** the most that one cell can have, by the hosts and the user's quota */
    most: number;
    /** false where the policy gives a kernel the same GPUs for its whole life */
    canChange: boolean;
  };
  /**
   * While a cell holds whole GPUs: the memory in use, out of `ofMb`. Otherwise: what the process
   * held after its last cell, and whether that is `parked` in host memory. null until CUDA is
   * initialized.
   */
  gpuMemory: { mb: number; ofMb: number | null; parked: boolean } | null;
  variables: {
    /** false for languages other than Python */
    replicated: boolean;
    bytes: number;
    /** descriptions of the variables that exist only in this process, or are not saved yet */
    unsaved: string[];
    /** what keeps the kernel on its host and awake; '' for nothing */
    pin: string;
    /** left out by gateways of 0.2 */
    saving?: SavingStatus;
  };
  /** the user's GPU-hours in the last seven days; `left` is null without a quota */
  hours: { used: number; left: number | null };
  /** why the kernel cannot hibernate now, even by force; '' when it can */
  noHibernation: string;
  /** the dashboard: at the gateway's `--url`, else where this client reached it; '' when unknown */
  page: string;
  /** see NotebookRequest; left out by gateways of 0.2 */
  keepsRunning?: boolean;
  /** all cells below this internal number have finished */
  finished?: number;
  /** which cells the last shutdown ended, until the next cell is sent */
  loss?: string;
  /** the input_request that the cell `msgId` is waiting at */
  input?: { msgId: string; header: unknown; content: unknown };
}
