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
      'share of short cells whose batch is so large that it fills their shared GPU, unless the trace gives their peak memory',
  },
  scriptShare: {
    default: 0.1,
    fraction: true,
    max: 1,
    source: 'guess',
    meaning:
      'share of sessions that use a shared GPU only through scripts, unless the trace gives their peak memory',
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
      "RAM for the GPU memory that is moved off a host's GPUs; -1: a quarter of its RAM, or with gpuSharing all that it can spare (simulated: three quarters)",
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
      "how long a cell waits for its kernel's busy GPUs before moving to others, unless the cell on them has already run longer; -1: about as long as a restart, or loading on a standby replica with room, would take",
  },
  pinnedCardWaitMs: {
    default: 60_000,
    unit: 'ms',
    source: 'code',
    meaning:
      "how long a cell waits for its kernel's busy GPUs if its process cannot be restarted, however long the cell on them has run",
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
      "fixed time to move a process's GPU memory to RAM: starting NVIDIA's checkpointer (2.3 to 2.7 s in its report), plus 0.4 s",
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
      "fixed time to move a process's memory back to the GPU, including another start of the checkpointer",
  },
  unparkGbPerS: {
    default: 3,
    fraction: true,
    min: 0.001,
    unit: 'GB/s',
    source: 'guess',
    meaning:
      "speed of moving a process's tensors back to the GPU (a public report: 2.7 to 3.6 s in all for 2.75 GiB)",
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
    meaning: "a kernel's variables are saved after every cell up to this size",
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
    meaning: 'share of sessions with a value that a restart would lose',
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
