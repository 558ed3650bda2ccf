import { existsSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { PROJECT_ROOT, testWithPart } from '../../support/skip.ts';
import { System } from '../e2e/system.ts';
import { JUPYTER_BIN, JUPYTER_PYTHON, missingJupyter, runProgram } from './python.ts';

const SOURCE = join(dirname(JUPYTER_BIN), 'jupyter_server-2.21.3');
const SERVICES = ['contents', 'kernels', 'sessions', 'kernelspecs'];
const missing =
  missingJupyter ||
  (existsSync(SOURCE) ? '' : `${SOURCE} is not there (.ci/install jupyter fetches it)`);

testWithPart(test, missing, "Jupyter Server's own tests of its REST API pass", async () => {
  const folder = mkdtempSync(join(tmpdir(), 'nbos-rest-'));
  const workspace = join(folder, 'work');
  mkdirSync(workspace);
  process.env['JUPYTER_DATA_DIR'] = join(folder, 'jupyter');
  const one = ['--hosts', '1', '--replicas', '1'];
  const system = await System.up(['--python', JUPYTER_PYTHON, '--workspace', workspace, ...one]);
  try {
    const env = {
      ...process.env,
      NBOS_URL: system.url,
      NBOS_TOKEN: system.token,
      NBOS_WORKSPACE: workspace,
      PYTHONPATH: join(PROJECT_ROOT, 'test/system/clients'),
      PYTHONDONTWRITEBYTECODE: '1',
      PYTEST_DISABLE_PLUGIN_AUTOLOAD: '1',
    };
    const words = [
      ...['-m', 'pytest', '-q', '--tb=short', '--disable-warnings', '--noconftest'],
      ...['-c', '/dev/null', '--rootdir', SOURCE, '-p', 'no:cacheprovider'],
      ...['-p', 'pytest_asyncio.plugin', '--asyncio-mode=auto', '-p', 'jupyter_server_box'],
      ...SERVICES.map((name) => `tests/services/${name}/test_api.py`),
    ];
    const { status, output } = await runProgram(
      JUPYTER_PYTHON,
      words,
      { env, cwd: SOURCE },
      280_000,
    );
    assert.is(status, 0, output);
    // Jupyter Server marks one of the 169 tests as an expected failure. It must pass here too.
    assert.match(output, /\b168 passed, 1 xpassed/, output);
  } finally {
    assert.equal(await system.stop(), [], 'processes left behind');
    rmSync(folder, { recursive: true });
  }
});

test.run();
