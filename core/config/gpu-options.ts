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
      "kept: a kernel's model stays on its GPUs until a neighbour needs them, as in the live system; reloaded: every cell loads and unloads it, as in the paper",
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
      "memory of each shared GPU, unless its host type has gpuSizesMb or its host reports it; 0: the type's vramMb, divided among its GPUs",
  },
  growthCells: {
    default: 3,
    min: 1,
    unit: 'cells',
    source: 'guess',
    meaning:
      "on a shared GPU, a notebook's memory grows to its model's size over this many GPU cells",
  },
  peakShare: {
    default: 0.3,
    fraction: true,
    max: 100,
    source: 'guess',
    meaning:
      "during a cell, a notebook's GPU memory is higher by a random share between 0 and this, unless the trace gives the peak",
  },
  oversizedShare: {
    default: 0.005,
    fraction: true,
    max: 1,
    source: 'guess',
    meaning:
      'share of the short cells on a shared GPU that fill it with an oversized batch, unless the trace gives the peak',
  },
  scriptShare: {
    default: 0.1,
    fraction: true,
    max: 1,
    source: 'guess',
    meaning:
      'share of the sessions that use a shared GPU only through scripts, unless the trace gives the peak',
  },
  stayingShare: {
    default: 0.33,
    fraction: true,
    max: 1,
    source: 'measured',
    meaning:
      'share of the sessions that never leave a shared GPU, because a move would lose something',
  },
  cellGpuLoad: {
    default: 0,
    fraction: true,
    max: 1,
    source: 'measured',
    meaning:
      "share of a GPU's time that every cell uses; 0: the cell's gpu_utilization_pct, or else a draw from measured trainings",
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
    meaning: 'the driver can park a process (from version 575); off: idle processes are restarted',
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
      "host memory for parked processes; -1: a quarter of the host's, or with gpuSharing all that it can spare, which the simulator takes as three quarters",
  },
  parkedMoves: {
    default: false,
    source: 'code',
    meaning: 'a parked process can be restored on other GPUs of its host (from driver 580)',
  },
  ownCardWaitMs: {
    default: -1,
    min: -1,
    unit: 'ms',
    source: 'code',
    meaning:
      "how long a cell waits for the GPUs of its process, unless the neighbour's cell there has already run longer; -1: about as long as a rebuild takes, or loading into a standby that has room",
  },
  pinnedCardWaitMs: {
    default: 60_000,
    unit: 'ms',
    source: 'code',
    meaning:
      "as ownCardWaitMs, for a process that cannot be restarted, however long the neighbour's cell has run",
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
      "parking a process without tensors: the checkpointer's start (2.3 to 2.7 s in NVIDIA's report), and 0.4 s",
  },
  parkGbPerS: {
    default: 3,
    fraction: true,
    min: 0.001,
    unit: 'GB/s',
    source: 'guess',
    meaning: "speed of parking a process's tensors (2.1 s in all for 2.75 GiB in a public report)",
  },
  unparkMs: {
    default: 3_000,
    fraction: true,
    unit: 'ms',
    source: 'guess',
    meaning: "restoring a parked process without tensors, with another checkpointer's start",
  },
  unparkGbPerS: {
    default: 3,
    fraction: true,
    min: 0.001,
    unit: 'GB/s',
    source: 'guess',
    meaning:
      "speed of restoring a process's tensors (2.7 to 3.6 s in all for 2.75 GiB in a public report)",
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
    meaning: 'state up to this size is saved after every cell',
  },
  saveShare: {
    default: 0.1,
    fraction: true,
    max: 1_000,
    source: 'code',
    meaning:
      'saving larger state takes at most this share of the time that cells run; it is always saved before a move',
  },
  saveIdleMs: {
    default: 60_000,
    unit: 'ms',
    source: 'code',
    meaning: 'idle time after which state whose saving was put off is saved',
  },
  pinnedShare: {
    default: 0,
    fraction: true,
    max: 1,
    source: 'guess',
    meaning: 'share of sessions whose process holds what a restart would lose',
  },
  unparkableShare: {
    default: 0,
    fraction: true,
    max: 1,
    source: 'guess',
    meaning: 'share of sessions whose process cannot be parked, as with NCCL or managed memory',
  },
});
