import { finishesWithin } from '../../util/async/with-timeout.ts';
import type { Agent } from '../agent/index.ts';
import { MAX_STOP_MS } from '../protocol/shutdown-timeouts.ts';

/** A stop that takes longer than this says what it waits for. */
const QUIET_MS = 10_000;

/** Lets agents save their kernels and end them. Exits the process if that hangs. */
export async function closeAgents(agents: readonly Agent[]): Promise<void> {
  const closed = Promise.all(agents.map((agent) => agent.close()));
  if (await finishesWithin(closed, QUIET_MS)) return;
  process.stderr.write(
    `nbos: waiting up to ${MAX_STOP_MS / 1000} s for the kernels to save their variables and end\n`,
  );
  if (await finishesWithin(closed, MAX_STOP_MS - QUIET_MS)) return;
  process.stderr.write(
    `nbos: the kernels did not end within ${MAX_STOP_MS / 1000} s. The next start removes what is left.\n`,
  );
  process.exit(1);
}
