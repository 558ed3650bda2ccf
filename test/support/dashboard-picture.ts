// `npm run picture`: photographs the dashboard on the lesson that `npm start` has simulated.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { minBy } from '../../core/min-by.ts';
import { readMemoryTimeline } from '../../experiments/report/memory-timeline.ts';
import { untilTrue } from '../system/clients/dashboard-page.ts';
import { launchChromium } from './chromium.ts';
import { PROJECT_ROOT } from './skip.ts';

const run = process.argv[2] ?? 'results/server/day/auto';

// The picture shows full GPUs, with as many running, idle and parked notebooks as can be had.
const { hour } = minBy(await readMemoryTimeline(run), ({ gb }) => [
  -Math.min(gb.running, gb.idle, gb.parked) * (gb.running + gb.idle - gb.waiting),
])!;
const words = [join(PROJECT_ROOT, 'dist/cli/main.js'), 'view', run, '--json'];
const viewer = spawn(process.execPath, words, { stdio: ['ignore', 'pipe', 'inherit'] });
const browser = await launchChromium();
try {
  const [printed] = await once(viewer.stdout, 'data');
  const page = await browser.newPage({
    viewport: { width: 1_000, height: 900 },
    deviceScaleFactor: 1.5,
  });
  await page.goto(`${JSON.parse(String(printed)).url}&at=${Math.round(hour * 3_600_000) - 1}`);
  const section = page.getByRole('region', { name: 'Who is on the GPUs' });
  await section.getByText('Parked in RAM').waitFor();
  await section.screenshot({ path: join(PROJECT_ROOT, 'docs/dashboard.png') });
  await page.setViewportSize({ width: 1_400, height: 1_080 });
  // The chart draws itself again for the new width.
  await untilTrue(page, "document.querySelector('.uplot').clientWidth < 900");
  await page.screenshot({ path: join(PROJECT_ROOT, 'web/page.png'), scale: 'css' });
} finally {
  await browser.close();
  viewer.kill('SIGINT');
}
