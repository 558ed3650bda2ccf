import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { PartialConfig } from '../../core/config/options.ts';
import { fairPolicy } from '../../core/policies/fair.ts';
import { buildRunConfig } from '../../sim/policy-file.ts';
import { notebooks, runCells } from './run-cells.ts';

/** How many of eight notebooks, all open at the start, run their cell on each of two hosts. */
function notebooksByHost(options: PartialConfig): number[] {
  const trace = notebooks(
    9_000,
    ...Array.from({ length: 8 }, (_, at) => [[600 * (at + 1), 1, 1]] as const),
  );
  const config = buildRunConfig(fairPolicy, { hosts: 2, gpusPerHost: 4, fixed: true }, options);
  const hosts = [...runCells(trace, fairPolicy, config).values()].map(({ host }) => host);
  return [0, 1].map((host) => hosts.filter((each) => each === host).length).sort();
}

test('notebooks that are open at the start spread over all fixed hosts', () => {
  assert.equal(notebooksByHost({}), [4, 4]);
  assert.equal(notebooksByHost({ hostStartMeanMs: 300_000, hostStartSdMs: 30_000 }), [4, 4]);
});

test.run();
