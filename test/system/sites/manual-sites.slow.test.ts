import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { OPTIONS, type PartialConfig } from '../../../core/config/options.ts';
import { SCENARIOS, simulate, synthesize } from '../../../experiments/index.ts';
import { readSiteFile } from '../../../live/site/site-file.ts';
import { PROJECT_ROOT } from '../../support/skip.ts';
import { scratchFolder } from '../../traces/scratch.ts';

const DOCS = join(PROJECT_ROOT, 'docs');
const SERVER = { ...SCENARIOS.fixed, hosts: 1, gpusPerHost: 4 };
const trace = synthesize({ profile: 'class-run-all', sessions: 20, hours: 24, seed: 1 });
const lostMinutes = new Map<string, number>();

async function minutesLost(policy: string, options: PartialConfig = {}): Promise<number> {
  const key = JSON.stringify([policy, options]);
  if (!lostMinutes.has(key)) {
    const { summary } = await simulate({ trace, policy, config: { ...options, ...SERVER } });
    lostMinutes.set(key, Number(summary['daily_lost_minutes']));
  }
  return lostMinutes.get(key)!;
}

/** The JSON blocks of the manual that have one of a site file's main members. */
function siteFiles(): { page: string; text: string }[] {
  const pages = readdirSync(DOCS, { recursive: true }) as string[];
  return pages
    .filter((page) => page.endsWith('.md'))
    .flatMap((page) =>
      [...readFileSync(join(DOCS, page), 'utf8').matchAll(/```json\n(.*?)```/gs)]
        .map(([, text]) => ({ page, text: text! }))
        .filter(({ text }) => /"(gateway|workspace|agents)":/.test(text)),
    );
}

test('every site file of the manual serves a class no worse than plain Jupyter', async () => {
  const plain = await minutesLost('plain-sharing');
  assert.ok((await minutesLost('fair')) > plain, 'whole GPUs must fail this test');
  const files = siteFiles();
  assert.ok(files.some(({ page }) => page === 'operating.md'));
  for (const { page, text } of files) {
    const file = join(scratchFolder(), 'site.json');
    writeFileSync(file, text);
    const { gateway, options } = readSiteFile(file);
    const simulated = Object.entries(options).filter(([name]) => name in OPTIONS);
    const lost = await minutesLost(gateway.policy ?? 'auto', Object.fromEntries(simulated));
    assert.ok(lost <= plain, `${page}: ${lost} minutes lost, against ${plain}`);
  }
});

test.run();
