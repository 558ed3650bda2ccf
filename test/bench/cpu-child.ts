/**
 * One fresh process of the bench `releases`: prints the CPU time, in µs a cell, that a build's
 * engine takes for a trace. Arguments: the build's folder, the trace, options as JSON.
 */
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';

const WARM_UP_RUNS = 2;
const RUNS = 3;

const [root, path, settings] = process.argv.slice(2) as [string, string, string];
const built = (file: string) => import(pathToFileURL(join(root, 'dist', file)).href);
// 0d53d31 has it in the second place.
const { loadTrace } = await built('traces/formats/load.js').catch(() => built('traces/load.js'));
const { resolveConfig } = await built('core/config/config.js');
// Releases up to 0.8.0 export these under other names.
const { notebookos, notebookosPolicy: policy = notebookos } = await built(
  'core/policies/notebookos.js',
);
const { simulate: earlier, simulateToFolder: simulate = earlier } = await built('sim/simulate.js');
const { trace } = await loadTrace(path);
const config = resolveConfig(policy.defaults, JSON.parse(settings));
let min = Number.POSITIVE_INFINITY;
for (let run = 0; run < WARM_UP_RUNS + RUNS; run++) {
  const before = process.cpuUsage();
  await simulate({ trace, policy, config });
  const { user, system } = process.cpuUsage(before);
  if (run >= WARM_UP_RUNS) min = Math.min(min, user + system);
}
console.log(min / trace.cells.count);
