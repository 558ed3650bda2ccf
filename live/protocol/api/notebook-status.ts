import type { NotebookState } from '../../../core/status/notebook-state.ts';
import type { NoteKind } from '../jupyter/user-notes.ts';
import type { ForkAnswer, ForkRequest } from '../wire/fork.ts';
import type { AdminIntervention } from './admin-interventions.ts';
import type { HibernationReason } from './admin-types.ts';
import type { SavingStatus } from './saving-status.ts';

/** What the gateway tells a notebook about its own kernel; see docs/reference/clients.md. */

/**
 * Listed in `supported_features` of a kernel_info_reply to tell clients that they can send
 * `NOTEBOOK_REQUEST_MSG_TYPE` messages.
 */
export const NBOS_SUPPORTED_FEATURE = 'notebookos';
export const NOTEBOOK_REQUEST_MSG_TYPE = 'nbos_notebook_request';
export const NOTEBOOK_REPLY_MSG_TYPE = 'nbos_notebook_reply';
/** Type of the iopub message in which the gateway sends all outputs of one cell so far. */
export const CELL_OUTPUTS_MSG_TYPE = 'nbos_cell_outputs';

/** How long the gateway holds back the reply to a request with `since`, and up to a second more. */
export const STATUS_HOLD_MS = 10_000;

/**
 * A notebook's request to read its kernel's status or change the kernel. An empty request only
 * reads the status, and does not count as use of the kernel.
 */
export interface NotebookControlRequest {
  /** the `version` of an earlier reply: the gateway replies once the status differs from that */
  since?: string;
  /** sets the number of GPUs for the notebook's cells, like the `%gpus` magic */
  gpus?: number;
  /**
   * sets the type or least size of GPU for the notebook's cells, such as "A100" or "40GB"; '' for
   * any
   */
  gpuType?: string;
  /** sets whether the notebook's cells have their GPU to themselves */
  wholeGpus?: boolean;
  /** hibernates the kernel like `nbos sleep`; 'force' does so even if values would be lost */
  hibernate?: true | 'force';
  /**
   * sets whether cells keep running after the client shuts the kernel down, like the cell comment
   * `# nbos: detach`
   */
  keepsRunning?: boolean;
  /** asks the gateway to list the kernel's unfinished and recently finished cells in the reply */
  cells?: true;
  /**
   * Requests the outputs so far of the cell with this msg_id. The gateway sends this snapshot on
   * iopub, so it includes exactly those messages of the cell that precede it on that channel.
   */
  outputs?: string;
  /**
   * Reports that the notebook was saved. The value is `NotebookStatus.finished` from before the
   * save; later replies need not list the cells that had finished by then.
   */
  saved?: number;
  /**
   * forks the kernel for a copy of the notebook, like `nbos fork`; the reply's `fork` has the
   * result
   */
  fork?: ForkRequest;
}

/**
 * An execute_request that is still unfinished, or that finished after its notebook was last saved.
 */
export interface RecentCell {
  msgId: string;
  /** Jupyter session id of the client that sent the execute_request */
  session: string;
  /** whether that client is still connected, and so may yet save the cell */
  isConnected?: boolean;
  cellId: string;
  code: string;
}

/** A cell's outputs so far, for a client that has missed the original messages. */
export interface CellOutputs {
  isOver: boolean;
  /** the cell's execution count; null until the cell starts */
  count: number | null;
  /** Jupyter iopub messages that recreate the cell's outputs when applied in order */
  messages: { type: string; content: Record<string, unknown>; note?: NoteKind }[];
  /** What the cell printed was lost with its host, so `messages` say only how it ended. */
  lacksStart?: true;
}

/** The gateway's reply to a `NotebookControlRequest`: the kernel's status, or an error. */
export type NotebookControlReply =
  | ({ status: 'ok'; version?: string; cells?: RecentCell[]; fork?: ForkAnswer } & NotebookStatus)
  | { status: 'error'; ename: string; evalue: string; traceback: string[] };

export interface ProcessCrash {
  /** how the process has died */
  exit: string;
  /** the process's state that was not saved */
  lost: string[];
}

/** A kernel's state, GPUs and variables, as reported to the kernel's own notebook. */
export interface NotebookStatus {
  /** what the toolbar shows */
  notebookState: NotebookState;
  /** `notebookState` in fewer kinds */
  state: 'starting' | 'idle' | 'waiting' | 'running' | 'suspended' | 'hibernated';
  /** why the first cell in the kernel's queue is waiting or suspended; '' if it is neither */
  reason: string;
  /** why the kernel has hibernated, if it has and the gateway knows */
  slept?: HibernationReason;
  /** present while the kernel waits for the host that has its only copy */
  waitsForHost?: true;
  /** present while the running cell is `suspended` because an allocation waits for GPU memory */
  waitsForMemory?: true;
  /** host of the process that runs cells; '' when there is none */
  host: string;
  gpus: {
    /** default number of GPUs for a cell that does not request its own number */
    each: number;
    /** number of GPUs requested by the running cell, or else by the first waiting cell */
    asked: number;
    held: number;
    /**
     * the most GPUs that one cell can get, limited by the size of the hosts and the user's quota
     */
    most: number;
    /**
     * whether the notebook can change its GPU count; false if the scheduling policy gives a kernel
     * the same GPUs for its whole life
     */
    canChange: boolean;
    /** only the cells that may use a GPU take `each` */
    isOnDemand?: true;
    /** whether the notebook has asked for whole GPUs; absent where cells get those anyway */
    isWhole?: boolean;
    /** the chosen type or least size of GPU, or ''; absent if there is nothing to choose */
    type?: string;
    /** the GPU models and least sizes that a user can choose on this site */
    types?: string[];
    /** other notebooks' cells may run on the GPU of the running cell */
    isShared?: true;
  };
  /** the number of other notebooks and jobs that wait for GPU memory which this one cannot give up */
  holdsUp?: number;
  /**
   * GPU memory in MB. While a cell holds whole GPUs, `mb` is in use out of a total of `ofMb`.
   * Otherwise `mb` is what the kernel process held after its last cell, and `parked` says whether
   * that data was moved to host memory. Null until CUDA is initialized.
   */
  gpuMemory: { mb: number; ofMb: number | null; parked: boolean } | null;
  /**
   * Host memory in MB: of this kernel's processes, of all the user's (0 if unknown), and the user's
   * limit (0 for none). Omitted if the host does not measure it.
   */
  memory?: { mb: number; userMb: number; mostMb: number };
  variables: {
    /** whether the kernel's variables are replicated; false for languages other than Python */
    replicated: boolean;
    bytes: number;
    /** descriptions of the variables that exist only in this process, or are not saved yet */
    unsaved: string[];
    /** why the kernel can neither migrate nor hibernate without loss; '' if it can */
    pin: string;
    /** why a new process might differ although all is saved; omitted if there is no such reason */
    caveats?: string[];
    /** everything that a forced hibernation would lose, except leftovers; omitted if nothing */
    losses?: string[];
    /** the values that rerunning a cell recreates, such as an autograd graph; omitted if none */
    leftovers?: string[];
    /** whether the variables are safely saved; omitted by gateways of version 0.2 */
    saving?: SavingStatus;
  };
  /** the user's GPU-hours in the last seven days; `left` is null without a quota */
  hours: { used: number; left: number | null };
  /** why the kernel cannot hibernate now, even by force; '' when it can */
  noHibernation: string;
  /**
   * URL of the dashboard, based on the gateway's `--url` or else on the address that this client
   * used; '' if unknown.
   */
  page: string;
  /** whether cells continue after a kernel shutdown; omitted by gateways of version 0.2 */
  keepsRunning?: boolean;
  /** every cell whose internal sequence number is below this value has finished */
  finished?: number;
  /**
   * message for the user on which cells the last shutdown ended; cleared when the next cell is sent
   */
  loss?: string;
  /** set if the process of the last cell has died, until the next cell is sent */
  crash?: ProcessCrash;
  /** what an administrator has done to the kernel since its owner's last cell */
  intervention?: { action: AdminIntervention['action']; by: string; text: string };
  /** the name with which `%undo` restores the variables from before the last shutdown */
  shutdownState?: string;
  /** the Jupyter input_request (a prompt) for which the cell `msgId` awaits the user's answer */
  input?: { msgId: string; header: unknown; content: unknown };
}
