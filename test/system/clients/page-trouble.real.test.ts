// own-network
import { mkdtempSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { connect, createServer, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { findFreePort } from '../../../live/protocol/wire/free-port.ts';
import { launchChromium, missingChromium } from '../../support/chromium.ts';
import { testWithPart } from '../../support/skip.ts';
import { WAIT_MS } from '../e2e/notebook-client.ts';
import { missingKernel } from '../e2e/parts.ts';
import { LONG_HOST_TIMEOUT, NO_POOL, System } from '../e2e/system.ts';

const missing = missingKernel || missingChromium;
const test = suite('the page in trouble');

/** Between a browser and the gateway; while it is bad, it ends each answer soon after its head. */
class Line {
  readonly #sockets = new Set<Socket>();
  readonly #server;
  #isBad = false;

  constructor(port: number, gateway: number) {
    this.#server = createServer((browser) => {
      const upstream = connect(gateway, '127.0.0.1');
      for (const socket of [browser, upstream]) {
        this.#sockets.add(socket);
        socket.on('error', () => undefined);
        socket.on('close', () => {
          this.#sockets.delete(socket);
          browser.destroy();
          upstream.destroy();
        });
      }
      browser.pipe(upstream);
      upstream.on('data', (data: Buffer) => {
        if (this.#isBad) browser.end(data.subarray(0, data.indexOf('\r\n\r\n') + 10));
        else browser.write(data);
      });
    }).listen(port, '127.0.0.1');
  }

  set isBad(isBad: boolean) {
    this.#isBad = isBad;
    for (const socket of this.#sockets) socket.destroy();
  }

  close(): void {
    this.isBad = true;
    this.#server.close();
  }
}

testWithPart(
  test,
  missing,
  'the dashboard reports a gateway that is not responding, and reconnects by itself',
  async () => {
    const system = await System.up([...NO_POOL, '--hosts', '3', '--gpus-per-host', '2']);
    const browser = await launchChromium();
    const port = await findFreePort();
    const line = new Line(port, Number(new URL(system.url).port));
    try {
      const page = await browser.newPage();
      await page.goto(`http://127.0.0.1:${port}/?token=${system.token}`);
      await page.getByText('Everything is in order.').waitFor();
      const past = page.getByText('The system as it was at this moment');
      await page.getByRole('slider').waitFor();

      line.isBad = true;
      await page.getByText('The gateway is not responding').waitFor();
      await page.getByRole('slider').focus();
      await page.keyboard.press('Home');
      await page.getByText('Viewing the past').waitFor();
      assert.is(await past.count(), 0, 'nobody could say how it was');
      line.isBad = false;
      await past.waitFor();
      await page.getByText(/The gateway is not responding/).waitFor({ state: 'hidden' });
      await page.getByRole('button', { name: 'Back to now' }).click();
      await page.getByText('Everything is in order.').waitFor();
    } finally {
      await browser.close();
      line.close();
      await system.stop();
    }
  },
);

testWithPart(
  test,
  missing,
  'the dashboard names the module whose slow import a cell waits for',
  async () => {
    const workspace = mkdtempSync(join(tmpdir(), 'nbos-page-'));
    const waits = "import os, time\nwhile os.path.exists('hold'):\n    time.sleep(0.1)\n";
    writeFileSync(join(workspace, 'slowlib.py'), waits);
    const place = ['--hosts', '1', '--workspace', workspace];
    const system = await System.up([...NO_POOL, ...place, ...LONG_HOST_TIMEOUT]);
    const browser = await launchChromium();
    try {
      const { id, client } = await system.notebook();
      await client.run('import slowlib');
      await system.json(`/nbos/kernels/${id}/sleep`, { method: 'POST', body: '{}' });
      await system.until('it sleeps', async () => (await system.kernel(id)).state === 'asleep');
      writeFileSync(join(workspace, 'hold'), '');
      const page = await browser.newPage();
      await page.goto(`${system.url}/?token=${system.token}`);
      await page.getByText('Everything is in order.').waitFor();
      const cell = client.execute('pass');
      const said = page.getByText('loading variables (importing slowlib)').first();
      await said.waitFor({ timeout: WAIT_MS });
      rmSync(join(workspace, 'hold'));
      await cell.done;
      await said.waitFor({ state: 'hidden' });
    } finally {
      await browser.close();
      await system.stop();
      rmSync(workspace, { recursive: true, force: true });
    }
  },
);

testWithPart(
  test,
  missing,
  'a trace that is too large is refused, and signing out closes the page',
  async () => {
    const system = await System.up([...NO_POOL, '--hosts', '1', '--gpus-per-host', '2']);
    const browser = await launchChromium();
    const folder = mkdtempSync(join(tmpdir(), 'nbos-upload-'));
    try {
      const large = join(folder, 'large.csv');
      writeFileSync(large, 'submit,duration\n');
      truncateSync(large, 2 * 1024 ** 3);
      const page = await browser.newPage();
      await page.goto(`${system.url}/?token=${system.token}`);
      await page.getByText('Replay a trace').click();
      const listed = page.waitForResponse(/nbos\/traces$/);
      await page.locator('input[type=file]').setInputFiles(large);
      await listed;
      await page
        .getByRole('alert')
        .getByText('A trace that is uploaded may have 256 MiB')
        .waitFor();
      const front = page.waitForResponse(`${system.url}/`);
      await page.getByRole('button', { name: 'Sign out' }).click();
      assert.is((await front).status(), 403);
    } finally {
      await browser.close();
      rmSync(folder, { recursive: true, force: true });
      await system.stop();
    }
  },
);

test.run();
