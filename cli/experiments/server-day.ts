// A worker of `nbos demo --server`, which simulates one day for each order.
import { serverConfig } from '../../experiments/builtin/one-server-setup.ts';
import type { ServerVariant } from '../../experiments/builtin/server-demo-variants.ts';
import type { ComparedRun } from '../../experiments/run/compare.ts';
import { simulate } from '../../experiments/run/simulate.ts';
import { serveWorkerRequests } from '../../experiments/run/worker-loop.ts';
import { synthesize } from '../../traces/synthesize/index.ts';

export interface ServerDayRequest {
  readonly variant: ServerVariant;
  readonly seed: number;
}

serveWorkerRequests(async ({ variant, seed }: ServerDayRequest) => {
  const { server, policies } = variant;
  const trace = synthesize({ profile: server.profile, sessions: server.users, hours: 24, seed });
  const config = { ...serverConfig(server), ...variant.config, seed };
  const runs: ComparedRun[] = [];
  for (const policy of policies) {
    const { summary } = await simulate({ trace, policy, config });
    runs.push({ policy, seed, summary, folder: '' });
  }
  return runs;
});
