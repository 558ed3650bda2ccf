// needs-registry
import { spawnSync } from 'node:child_process';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { PROJECT_ROOT, skipAloud } from '../../support/skip.ts';

/** Advisories that do not concern us, by their address, and why. */
const EXCEPTIONS: Readonly<Record<string, string>> = {};

interface Advisory {
  name: string;
  title: string;
  url: string;
  severity: string;
}

interface Report {
  /** what went wrong, in place of all else */
  message?: string;
  /** `via` names other packages, or tells of the package itself */
  vulnerabilities?: Readonly<Record<string, { via: readonly (string | Advisory)[] }>>;
}

const NAME = 'no package that is installed has a known hole';
const { stdout, stderr } = spawnSync('npm', ['audit', '--json'], {
  cwd: PROJECT_ROOT,
  encoding: 'utf8',
  timeout: 120_000,
});
const report = JSON.parse(stdout || '{}') as Report;

// Mirrors often have no audit, and without it nothing is known.
if (report.vulnerabilities === undefined)
  skipAloud(test, NAME, `NOT CHECKED: npm audit: ${report.message ?? (stderr || 'no answer')}`);
else
  test(NAME, () => {
    const found = Object.values(report.vulnerabilities!).flatMap(({ via }) =>
      via.filter((each): each is Advisory => typeof each !== 'string'),
    );
    const open = found.filter(({ url }) => !(url in EXCEPTIONS));
    const lines = open.map(
      ({ name, severity, title, url }) => `${name}: ${severity}: ${title} ${url}`,
    );
    assert.equal(lines, []);
  });

test.run();
