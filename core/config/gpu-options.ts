import { defineOptionGroup } from './option.ts';

/**
 * What idle kernels keep on their GPUs, and what it takes to free a GPU. No default here was
 * measured on a real GPU; `nbos doctor --gpu` prints the values of a real host.
 */
export const GPU_OPTIONS = defineOptionGroup('cards', {
  gpuMemory: {
    default: 'kept',
    choices: ['kept', 'reloaded'],
    source: 'code',
    meaning:
      'kept: a model stays on its GPUs until another notebook needs them, as in the live system; reloaded: every cell loads and unloads it, as in the NotebookOS paper',
  },
  gpuSharing: {
    default: 'none',
    choices: ['none', 'managed', 'plain'],
    source: 'code',
    meaning:
      'none: a cell has its GPUs to itself; managed: cells with one GPU share it while their memory fits; plain: they share it unchecked, as without a scheduler (simulator only)',
  },
  gpuSizeMb: {
    default: 0,
    unit: 'MB',
    source: 'code',
    meaning:
      "memory of each shared GPU; 0: the host type's vramMb divided by its number of GPUs. Sizes that a host reports, or that gpuSizesMb lists, take precedence",
  },
  growthCells: {
    default: 3,
    min: 1,
    unit: 'cells',
    source: 'guess',
    meaning:
      "the simulator assumes that a notebook on a shared GPU reaches its model's full memory size after this many GPU cells",
  },
  peakShare: {
    default: 0.3,
    fraction: true,
    max: 100,
    source: 'guess',
    meaning:
      "most extra GPU memory that a simulated cell uses while it runs, as a share of its notebook's usual memory; each cell draws a random amount up to this, unless the trace gives its peak",
  },
  oversizedShare: {
    default: 0.005,
    fraction: true,
    max: 1,
    source: 'guess',
    meaning:
      'probability that a cell of up to 10 s takes all free memory of its shared GPU, as with too large a batch size; not used where the trace records peak memory',
  },
  scriptShare: {
    default: 0.1,
    fraction: true,
    max: 1,
    source: 'guess',
    meaning:
      'with GPU sharing: fraction of simulated sessions that do all their GPU work in scripts, as with `!python train.py`; ignored for sessions whose peak memory is in the trace',
  },
  stayingShare: {
    default: 0.33,
    fraction: true,
    max: 1,
    source: 'measured',
    meaning:
      'with shared GPUs: share of sessions that are never moved to another GPU or host, because they hold state that cannot be saved',
  },
  cellGpuLoad: {
    default: 0,
    fraction: true,
    max: 1,
    source: 'measured',
    meaning:
      "share of a GPU's time that every cell uses; 0: the trace's gpu_utilization_pct, or else a random value from measured trainings",
  },
  switchingShare: {
    default: 0.1,
    fraction: true,
    max: 0.9,
    source: 'guess',
    meaning: "share of a GPU's time that is lost while several cells run on it",
  },
  oomRetryMs: {
    default: 30_000,
    unit: 'ms',
    source: 'guess',
    meaning:
      'time from the start of a cell that runs out of GPU memory until its user runs it again',
  },
  parking: {
    default: true,
    source: 'code',
    meaning:
      "an idle process's GPU memory can be moved to RAM (from driver 575); off: idle processes are restarted instead",
  },
  askForRoom: {
    default: 1,
    max: 1,
    source: 'code',
    meaning: 'in the simulator, 1: a failed allocation waits for memory; 0: the cell fails',
  },
  parkedMb: {
    default: -1,
    min: -1,
    unit: 'MB',
    source: 'code',
    meaning:
      'most RAM per host for holding memory moved off its GPUs; -1: automatic. With shared GPUs, the automatic limit is all the RAM that the host can spare (three quarters of its RAM in the simulator). Without sharing, it is a quarter of the RAM',
  },
  parkedMoves: {
    default: false,
    source: 'code',
    meaning:
      'GPU memory that was moved to RAM can be restored on other GPUs of its host (from driver 580)',
  },
  ownCardWaitMs: {
    default: -1,
    min: -1,
    unit: 'ms',
    source: 'code',
    meaning:
      'how long a cell waits for the GPUs that its kernel last used, before the kernel moves to other GPUs; -1: about as long as the move would take. The wait is skipped if the cell that occupies those GPUs has already run for longer than this',
  },
  pinnedCardWaitMs: {
    default: 60_000,
    unit: 'ms',
    source: 'code',
    meaning:
      "how long a cell waits for the GPUs that its kernel last used, if the kernel's process cannot be restarted on other GPUs at the moment",
  },
  gpuContextMb: {
    default: 500,
    unit: 'MB',
    source: 'guess',
    meaning: 'GPU memory that a CUDA context takes on each device',
  },
  parkMs: {
    default: 3_000,
    fraction: true,
    unit: 'ms',
    source: 'guess',
    meaning:
      "fixed part of the time to move a process's GPU memory to RAM. The default is 0.4 s plus the start-up of NVIDIA's checkpoint tool, which NVIDIA measured at 2.3 to 2.7 s",
  },
  parkGbPerS: {
    default: 3,
    fraction: true,
    min: 0.001,
    unit: 'GB/s',
    source: 'guess',
    meaning:
      "speed of moving a process's tensors to RAM (a public report: 2.1 s in all for 2.75 GiB)",
  },
  unparkMs: {
    default: 3_000,
    fraction: true,
    unit: 'ms',
    source: 'guess',
    meaning:
      "fixed part of the time to move a process's memory from RAM back to the GPU, including the start-up of NVIDIA's checkpoint tool",
  },
  unparkGbPerS: {
    default: 3,
    fraction: true,
    min: 0.001,
    unit: 'GB/s',
    source: 'guess',
    meaning:
      "assumed speed of moving a process's tensors from RAM back to the GPU. With the fixed time unparkMs added, 2.75 GiB take about 4 s; others have measured 2.7 to 3.6 s",
  },
  processEndMs: {
    default: 500,
    fraction: true,
    unit: 'ms',
    source: 'guess',
    meaning: 'time from ending an idle process until its GPUs are free',
  },
  rebuildMs: {
    default: 3_000,
    fraction: true,
    unit: 'ms',
    source: 'guess',
    meaning: 'time to start a new process in the same container, with its imports',
  },
  stateLoadMbPerS: {
    default: 1_000,
    fraction: true,
    min: 0.001,
    unit: 'MB/s',
    source: 'guess',
    meaning: "speed of loading a saved model from the host's disk into a process",
  },
  largeStateMb: {
    default: 1_000,
    fraction: true,
    unit: 'MB',
    source: 'guess',
    meaning:
      "if a kernel's variables take at most this much memory, they are saved after every cell",
  },
  saveShare: {
    default: 0.1,
    fraction: true,
    max: 1_000,
    source: 'code',
    meaning:
      'saving large variables takes at most this share of the time that cells run; they are always saved before a kernel moves',
  },
  saveIdleMs: {
    default: 60_000,
    unit: 'ms',
    source: 'code',
    meaning: 'idle time after which a postponed save of variables is made',
  },
  pinnedShare: {
    default: 0,
    fraction: true,
    max: 1,
    source: 'guess',
    meaning:
      'share of sessions that hold a variable that cannot be saved, so that the scheduler cannot restart their process without losing it',
  },
  unparkableShare: {
    default: 0,
    fraction: true,
    max: 1,
    source: 'guess',
    meaning:
      'share of sessions whose GPU memory cannot be moved to RAM, as with NCCL or managed memory',
  },
});
