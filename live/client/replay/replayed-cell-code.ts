/** The Python code of replayed cells. */

/** The longest single sleep of a replayed cell, and so the most work that a suspension skips. */
const STEP_MS = 100;
/** The variable in which a cell says why it has allocated nothing; '' if it has allocated. */
export const NO_MEMORY_REASON_VARIABLE = 'why_no_memory';

/**
 * A cell that takes `realMs`, with a tensor of `tensorMb` on each of its GPUs. The tensor on the
 * first GPU stays in the notebook, like a model.
 */
export function replayCellCode(
  { index, gpus }: { index: number; gpus: number },
  realMs: number,
  tensorMb: number,
): string {
  // One long sleep would go on counting while the cell is suspended, which real work does not.
  const steps = Math.max(1, Math.ceil(realMs / STEP_MS));
  const work = `import time
for step in range(${steps}):
    time.sleep(${(realMs / steps / 1000).toFixed(6)})
cells_run = ${index + 1}
`;
  if (tensorMb === 0) return work;
  const zerosOn = (device: string): string =>
    `torch.zeros(${tensorMb} << 20, dtype=torch.uint8, device=${device})`;
  const allocation = `try:
    import torch
    ${NO_MEMORY_REASON_VARIABLE} = '' if torch.cuda.is_available() else 'PyTorch finds no GPU'
except ImportError:
    ${NO_MEMORY_REASON_VARIABLE} = 'PyTorch cannot be imported'
if not ${NO_MEMORY_REASON_VARIABLE}:
    try:
        model
    except NameError:
        model = ${zerosOn("'cuda'")}
`;
  if (gpus <= 1) return allocation + work;
  const copies = `[${zerosOn("f'cuda:{gpu}'")} for gpu in range(1, ${Math.ceil(gpus)})]`;
  return `${allocation}    copies = ${copies}\n${work}copies = []\n`;
}
