import type { BareKernel } from './bare-kernel.ts';
import type { KernelEvents } from './runtime.ts';
import type { StateExchange } from './state-exchange.ts';

const FIRST_MS = 150;
const MOST_MS = 5_000;

/**
 * Polls a process for the modules that its running cell has loaded, since libraries import parts of
 * themselves lazily. Standbys can then load them before the cell ends. Returns a function that
 * stops the polling.
 */
export function tellLoaded(
  kernel: BareKernel,
  exchange: StateExchange,
  events: KernelEvents,
): () => void {
  let [waitMs, isOver] = [FIRST_MS, false];
  let timer: NodeJS.Timeout;
  const ask = async (): Promise<void> => {
    const answer = await kernel.ask('control', 'nbos_loaded_request', {});
    const record = await exchange.record(answer['record']);
    if (record?.delta && !isOver) events.saved(record.delta);
  };
  const askLater = (): void => {
    if (isOver) return;
    timer = setTimeout(() => void ask().then(askLater, () => undefined), waitMs);
    waitMs = Math.min(MOST_MS, waitMs * 1.5);
  };
  askLater();
  return () => {
    isOver = true;
    clearTimeout(timer);
  };
}
