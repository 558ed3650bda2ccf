import { text } from 'node:stream/consumers';
import * as assert from 'uvu/assert';
import { launchChromium } from '../../support/chromium.ts';
import type { Server } from './server.ts';

const WAIT_MS = 200_000;
/** Only the largest server can run the last job. */
const JOBS = `job_id,num_gpu,submit_time,iterations,model_name,duration,interval
0,1,0,10,vgg19,120,0
1,1,0,10,vgg19,120,30
2,3,30,10,vgg19,60,30
`;

/** An administrator generates a trace, uploads and replays another, and downloads the results. */
export async function replayFromPage(server: Server): Promise<void> {
  const token = (await server.run('nbos token add admin --admin --label page 2>/dev/null')).trim();
  // Playwright's `ignoreHTTPSErrors` does not cover a download that opens a new connection.
  const flags = ['--ignore-certificate-errors'];
  const browser = await launchChromium((path) => server.inNetwork(path), flags);
  try {
    const page = await browser.newPage();
    page.setDefaultTimeout(WAIT_MS);
    const button = (name: string) => page.getByRole('button', { name, exact: true });
    const download = async (name: string): Promise<string> => {
      const link = page.getByRole('link', { name, exact: true });
      const [file] = await Promise.all([page.waitForEvent('download'), link.click()]);
      return text(await file.createReadStream());
    };
    await page.goto(`https://127.0.0.1:8443/?token=${token}`);
    await page.getByText('Replay a trace').click();
    await button('Generate').click();
    await page.getByText(/^6 notebooks run \d+ cells/).waitFor();
    const file = { name: 'jobs.csv', mimeType: 'text/csv', buffer: Buffer.from(JOBS) };
    await page.locator('input[type=file]').setInputFiles(file);
    await page.getByText(/^3 notebooks run 3 cells/).waitFor();
    await button('Start').click();
    await server.until('nbos replay list | grep -E "done|failed"');
    assert.match(await server.run('nbos replay list'), /done .* 3 of 3/);
    const verdict = await page.getByText(/The simulator is within 10 %/).innerText();
    assert.match(verdict, 'the trace gives no GPU memory for 3 sessions');
    assert.match(verdict, /hosts and GPUs include \d+ other notebook/);
    const cells = (await download('cells.csv')).split('\n');
    assert.is(cells.filter((row) => row.includes('admin/') && row.includes('completed')).length, 3);
    assert.match(await download('report.html'), '<svg');
    const fidelity = await server.run('nbos fidelity /var/lib/nbos/gateway/workloads/*/run --json');
    const { live, simulated } = JSON.parse(fidelity);
    assert.is(simulated.completed, live.completed, 'the simulated hosts are as unequal as ours');
  } finally {
    await browser.close();
  }
}
