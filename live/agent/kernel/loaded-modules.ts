import { backoffMs } from '../../../core/backoff.ts';
import type { JupyterProcess } from './jupyter-process.ts';
import type { KernelEvents } from './runtime.ts';
import type { StateExchange } from './state/state-exchange.ts';

const FIRST_MS = 150;
const MAX_MS = 5_000;

/**
 * Polls a process for the modules that its running cell has loaded, since libraries import parts of
 * themselves lazily. Standbys can then load them before the cell ends. Returns a function that
 * stops the polling.
 */
export function pollLoadedModules(
  kernel: JupyterProcess,
  exchange: StateExchange,
  events: KernelEvents,
): () => void {
  let [polls, isOver] = [0, false];
  let timer: NodeJS.Timeout;
  const ask = async (): Promise<void> => {
    const answer = await kernel.ask('control', 'nbos_loaded_request', {});
    const record = await exchange.record(answer['record']);
    if (record?.delta && !isOver) events.saved(record.delta);
  };
  const askLater = (): void => {
    if (isOver) return;
    const waitMs = backoffMs(FIRST_MS, polls++, MAX_MS, 1.5);
    timer = setTimeout(() => void ask().then(askLater, () => undefined), waitMs);
  };
  askLater();
  return () => {
    isOver = true;
    clearTimeout(timer);
  };
}
