import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { parseDurationOption } from '../../../core/config/duration.ts';
import { MAX_STOP_MS } from '../../../live/protocol/shutdown-timeouts.ts';
import { works } from '../../cli/live/run-nbos.ts';
import { PROJECT_ROOT } from '../../support/skip.ts';

for (const part of ['gateway', 'agent'])
  test(`the unit of the ${part} starts it with options that it has`, async () => {
    const file = join(PROJECT_ROOT, 'live', 'systemd', `nbos-${part}.service`);
    const unit = readFileSync(file, 'utf8').replaceAll('\\\n', ' ');
    const start = /^ExecStart=\/usr\/bin\/env nbos (\w+) (.*)$/m.exec(unit);
    assert.is(start?.[1], part);
    // What the unit's first lines say of a second gateway takes the place of $SECOND.
    const second = /^# {3}SECOND=(.*)$/m.exec(unit)?.[1];
    assert.is(start![2]!.endsWith(' $SECOND'), second !== undefined);
    const options = `${start![2]} ${second}`.match(/--[\w-]+/g)!;
    const known = (await works([part, '--help'], process.env)).match(/--[\w-]+/g)!;
    assert.equal(
      options.filter((option) => !known.includes(option)),
      [],
    );
  });

test('both units fit on one machine, and wait for the workspace', () => {
  const folders = ['gateway', 'agent'].map((part) => {
    const unit = readFileSync(join(PROJECT_ROOT, `live/systemd/nbos-${part}.service`), 'utf8');
    const [, workspace] = /--workspace (\S+)/.exec(unit)!;
    assert.match(unit, `\nRequiresMountsFor=${workspace}\n`);
    const [, folder] = /^StateDirectory=(.*)$/m.exec(unit)!;
    assert.match(unit, `--data /var/lib/${folder} `);
    return folder;
  });
  assert.is.not(folders[0], folders[1]);
});

const SCHEMA = readFileSync(join(PROJECT_ROOT, 'docs/reference/site.schema.json'), 'utf8');
const MAX_HAND_OVER_MS = Number(/"handOverMs":.*"maximum":(\d+)/.exec(SCHEMA)![1]);

for (const file of [
  'live/systemd/nbos-agent.service',
  'live/launch/install/installed-paths.ts',
  'compose.yaml',
  'live/swarm/stack.yaml',
])
  test(`${file} lets the agent save and stop after the longest handover`, () => {
    const text = readFileSync(join(PROJECT_ROOT, file), 'utf8');
    const [, wait] = /(?:TimeoutStopSec=|stop_grace_period: )(.*)$/m.exec(text)!;
    assert.ok(
      wait === 'infinity' || parseDurationOption(file, wait!) >= MAX_HAND_OVER_MS + MAX_STOP_MS,
    );
  });

test.run();
