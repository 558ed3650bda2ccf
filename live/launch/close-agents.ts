import { finishesWithin } from '../../util/async/with-timeout.ts';
import type { Agent } from '../agent/index.ts';
import { MAX_STOP_MS } from '../protocol/shutdown-timeouts.ts';

/** Lets agents save their kernels and end them. Exits the process if that hangs. */
export async function closeAgents(agents: readonly Agent[]): Promise<void> {
  const closed = Promise.all(agents.map((agent) => agent.close()));
  if (await finishesWithin(closed, MAX_STOP_MS)) return;
  process.stderr.write(
    `nbos: the kernels did not end within ${MAX_STOP_MS / 1000} s. The next start removes what is left.\n`,
  );
  process.exit(1);
}
