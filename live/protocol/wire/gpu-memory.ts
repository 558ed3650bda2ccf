/** A host gives up a `vacate-gpu` request after this time. */
export const MAX_VACATE_MS = 600_000;

/** How the memory of one GPU is used, in MB. The rest of `totalMb` is free. */
export interface GpuMemoryUse {
  readonly totalMb: number;
  /** held by kernels whose cell or job runs, or that compute between cells */
  readonly runningMb: number;
  /** held by other kernels, which give way when the memory is needed */
  readonly idleMb: number;
  /** held by programs outside NotebookOS, and by the driver */
  readonly outsideMb: number;
  /** why this GPU is only lent whole; absent if cells can share it */
  readonly whyWhole?: string;
}

/** A process on a GPU that belongs to no kernel, such as a program that was started over ssh. */
export interface ForeignGpuProcess {
  readonly pid: number;
  /** the program, without its directory and arguments */
  readonly name: string;
  readonly mb: number;
  /** its Unix account; absent if the agent cannot see the process */
  readonly user?: string;
}

/**
 * Whether a host parks processes. It does once its own trial of parking has passed.
 * `waiting`: no GPU has been free for the trial yet.
 */
export type ParkingStatus =
  | { readonly state: 'waiting' | 'trying' }
  /** `whyNoExportable`: why processes with exportable GPU memory, such as JAX's, are not parked */
  | { readonly state: 'on'; readonly whyNoExportable?: string }
  | { readonly state: 'off'; readonly reason: string };

/**
 * The value of `whyNoRoom` while the trial of the libcuda.so.1 stand-in is pending: the host has
 * just started, or its GPUs have had no room for the trial.
 */
export const CUDA_SHIM_PENDING_TEXT = 'its trial has not ended yet';

/** What a heartbeat says about the memory of a host's real GPUs. */
export interface HostGpuMemoryReport {
  readonly gpus: readonly GpuMemoryUse[];
  /** the largest outside programs of each GPU */
  readonly outsiders?: readonly (readonly ForeignGpuProcess[])[];
  /** for each GPU, the memory of each kernel that has any; null if the driver lists no processes */
  readonly kernels?: readonly (readonly (readonly [kernel: string, mb: number])[] | null)[];
  /** the driver does not answer, and `gpus` is its last reading */
  readonly isStale: boolean;
  /** the smallest CUDA context that the host has measured */
  readonly contextMb?: number | undefined;
  /** host memory that parked processes may fill, unless the option `parkedMb` fixes it */
  readonly parkableMb?: number | undefined;
  readonly parking?: ParkingStatus | undefined;
  /** why failed allocations cannot ask for room on this host; absent if they can */
  readonly whyNoRoom?: string | undefined;
}

/** Drivers count 1,024 MB to a GB. */
export function gbText(mb: number, mbPerGb = 1024): string {
  return `${(mb / mbPerGb).toFixed(1)} GB`;
}

/**
 * The errors of PyTorch, CuPy, JAX, TensorFlow, cuBLAS and the driver, which share no code. A match
 * only explains an error, and counts towards a turn or a larger GPU if the cell is repeated.
 */
export const OUT_OF_MEMORY_PATTERN =
  /out.?of.?memory|OOM when allocating|failed to allocate memory|ALLOC_FAILED|cudaErrorMemoryAllocation/i;

/** Errors that more GPU memory would not prevent. An out-of-memory error is judged by the host. */
const NOT_FOR_MEMORY =
  /^(KeyboardInterrupt|(Name|UnboundLocal|Syntax|Indentation|Import|ModuleNotFound|Attribute|Type|Key|Index|FileNotFound|ZeroDivision|OutOfMemory)Error)$/;
/** PyTorch raises RuntimeError or ValueError for everyday mistakes, so only the text tells them. */
const TENSOR_MISTAKE =
  /shape|size|dimension|dtype|scalar type|input type|same device|requires? grad|backward through|inplace|state_dict/i;
const NAMES_MEMORY = /memory|alloc|\bOOM\b|\bV?RAM\b|KV cache|cublas|cudnn|nccl/i;

/** Whether a full GPU can have caused this error, as when a library checks the free memory. */
export function mayBeOutOfMemoryError(name: string, text: string): boolean {
  if (NOT_FOR_MEMORY.test(name)) return false;
  const isMistake = /^(Runtime|Value)Error$/.test(name) && TENSOR_MISTAKE.test(text);
  return !isMistake || NAMES_MEMORY.test(text);
}
