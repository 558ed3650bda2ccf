import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { parse } from 'csv-parse/sync';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { findStudy } from '../../experiments/builtin/index.ts';
import { runExperiment } from '../../experiments/run/runner.ts';
import { testOnTrace } from '../support/skip.ts';
import { scratchFolder } from '../traces/scratch.ts';

/** From commit e16452ca of ds2-lab/NotebookOS-Dashboard; docs/reference/studies.md says how to get it. */
const FILE = 'june-1-2.json';

testOnTrace(
  test,
  FILE,
  "paper gives the paper's ratio of savings on stated session ends",
  async (trace) => {
    const study = findStudy('paper', { trace, seeds: 3 });
    const matrices = study.matrices.filter(({ name }) => name !== 'cuts');
    const out = join(scratchFolder(), 'paper');
    await runExperiment({ ...study, matrices }, { out, jobs: 0 });
    const rows: Record<string, string>[] = parse(readFileSync(join(out, 'paper.csv')), {
      columns: true,
    });
    const shareOfPaper = (figure: string): number => {
      const row = rows.find((each) => each['figure'] === figure)!;
      return Number(row['ours']) / Number(row['paper']);
    };
    assert.ok(Math.abs(shareOfPaper('Saving of lcp / notebookos in the first 17.5 h') - 1) < 0.05);
    for (const policy of ['notebookos', 'lcp']) {
      const share = shareOfPaper(`GPU-hours saved in the first 17.5 h, ${policy}`);
      assert.ok(share > 0.55 && share < 0.65, `${policy}: ${share}`);
    }
  },
);

test.run();
