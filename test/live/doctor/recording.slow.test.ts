import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { DoctorFinding } from '../../../live/doctor/finding.ts';
import { runNbos } from '../../cli/live/run-nbos.ts';
import { testWithPart } from '../../support/skip.ts';
import { MISSING_PYTHON, PYTHON } from '../agent/kernel/kernel-kit.ts';
import { UNKNOWN_IMPORT_LOCK } from '../helper/later-python.ts';

const folder = mkdtempSync(join(tmpdir(), 'nbd-'));
test.after(() => rmSync(folder, { recursive: true, force: true }));

/** The settings of an environment whose kernels run this code when they start. */
function startingWith(code: string) {
  const home = mkdtempSync(join(folder, 'ipython-'));
  const startup = join(home, 'profile_default', 'startup');
  mkdirSync(startup, { recursive: true });
  writeFileSync(join(startup, 'site.py'), code);
  return { python: PYTHON.path, env: { IPYTHONDIR: home } };
}

testWithPart(test, MISSING_PYTHON, 'the doctor fails for kernels that cannot record', async () => {
  const [data, workspace] = [join(folder, 'data'), join(folder, 'workspace')];
  for (const each of [data, workspace]) mkdirSync(each);
  const environments = {
    full: startingWith(
      'import resource; resource.setrlimit(resource.RLIMIT_FSIZE, (100_000, 100_000))',
    ),
    broken: startingWith('import sys; sys.modules["pickle"] = None'),
    later: startingWith(UNKNOWN_IMPORT_LOCK),
  };
  const site = join(folder, 'site.json');
  writeFileSync(site, JSON.stringify({ workspace, environments }));
  const words = ['doctor', '--json', '--config', site, '--data', data, '--python', PYTHON.path];
  const { status, stdout } = await runNbos(words, process.env);
  const findings = (JSON.parse(stdout) as DoctorFinding[]).filter(
    ({ check }) => check === 'recording',
  );
  assert.equal(
    findings.map(({ level }) => level),
    ['ok', 'problem', 'problem', 'warning'],
    stdout,
  );
  assert.match(findings[1]!.found, /^full: a kernel cannot record .*File too large/);
  assert.match(findings[2]!.found, /^broken: a kernel cannot record variables: .*pickle/);
  assert.match(findings[2]!.todo, data);
  assert.match(
    findings[3]!.found,
    /^later: NotebookOS cannot follow imports on Python 3.*, so its/,
  );
  assert.is(status, 1);
  assert.equal([readdirSync(data), readdirSync(workspace)], [[], []]);
});

test.run();
