// time-limit: 600 s
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { chownSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { SystemStatus } from '../../../live/protocol/api/admin-types.ts';
import { ended } from '../../cli/nbos.ts';
import {
  missingEngines,
  startEngines,
  type TestEngine,
} from '../../live/agent/container/engines.ts';
import { eventually } from '../../live/protocol/wire/eventually.ts';
import { PROGRAM } from '../../support/program.ts';
import { testWithPart } from '../../support/skip.ts';
import { blocksOfManual, NO_OPENSSL, RUN_CELL, writeCertificate } from './kit.ts';

const [SITE, ON_GATEWAY, ON_HOSTS] = blocksOfManual(
  'A gateway on its own machine',
  'reference/setups.md',
);
const HOSTS = 3;

/**
 * Each machine has a network, a name and a home of its own. Only the site's own names are replaced:
 * the gateway's, and directories. `npm install` links the built program; test/experiments/package
 * installs the real package.
 */
testWithPart(
  test,
  missingEngines || NO_OPENSSL,
  "the manual's ten commands make a site, whose variables survive a lost host and hibernation",
  async () => {
    const engines = await startEngines(HOSTS + 1);
    const { folder } = engines;
    const [gateway, hosts] = [engines.all.at(-1)!, engines.all.slice(0, HOSTS)];
    const here = (text: string): string =>
      text
        .replaceAll('gpu.example.org', gateway.address)
        .replaceAll(/\/(etc\/nbos|data)\//g, `${folder}/$1/`);
    const serving: ChildProcess[] = [];
    let typed = 0;

    const shell = (machine: TestEngine, line: string, more = {}): ChildProcess => {
      const name = `gpu${engines.all.indexOf(machine)}`;
      const home = join(folder, name);
      mkdirSync(join(home, 'bin'), { recursive: true });
      const trust = machine === gateway ? { NODE_EXTRA_CA_CERTS: here('/etc/nbos/cert.pem') } : {};
      const path = `${home}/bin:${folder}/bin:${process.env['PATH']}`;
      const env = { HOME: home, PATH: path, DOCKER_HOST: machine.engine, ...trust, ...more };
      const script = `echo ${name} > /proc/sys/kernel/hostname; exec env ${line}`;
      const [program, ...words] = [...machine.prefix, 'unshare', '--uts', 'sh', '-c', script];
      return spawn(program!, words, { cwd: home, env, stdio: ['ignore', 'pipe', 'pipe'] });
    };
    /** What a command prints until it ends, or until it is ready to serve. */
    const run = async (machine: TestEngine, line: string, more = {}): Promise<string> => {
      const child = shell(machine, line, more);
      const end = ended(child).then(({ status, stdout, stderr }) => {
        if (!serving.includes(child)) assert.is(status, 0, `${line}: ${stdout}${stderr}`);
        return stdout;
      });
      if (!/nbos (gateway|agent)/.test(line)) return end;
      const ready = String(await Promise.race([end, once(child.stdout!, 'data')]));
      assert.match(ready, /^ready /);
      serving.push(child);
      return ready;
    };
    const type = async (machine: TestEngine, block: string): Promise<string[]> => {
      const printed: string[] = [];
      for (const line of here(block).trim().split('\n')) {
        typed++;
        printed.push((await run(machine, line)).trim());
      }
      return printed;
    };

    try {
      for (const each of ['/etc/nbos/', '/data/work', '/data/store', `${folder}/bin`])
        mkdirSync(here(each), { recursive: true });
      chownSync(here('/data/work'), 1000, 1000);
      writeCertificate(here('/etc/nbos/'), gateway.address);
      writeFileSync(here('/etc/nbos/site.json'), here(SITE!));
      const program = (name: string, text: string): void =>
        writeFileSync(join(folder, name), `#!/bin/sh\n${text}\n`, { mode: 0o755 });
      program('nbos', `exec ${process.execPath} ${PROGRAM} "$@"`);
      program('bin/npm', `ln -s ${folder}/nbos "$HOME/bin/nbos"`);

      const [, , token, invitation] = await type(gateway, ON_GATEWAY!);
      const block = ON_HOSTS!.replace('NBOS_INVITATION=… nbos agent', invitation!);
      await Promise.all(hosts.map((host) => type(host, block)));
      assert.is(typed, 10);

      const ann = { NBOS_URL: JSON.parse(here(SITE!)).gateway.url, NBOS_TOKEN: token };
      const cell = (code: string, kernel = ''): Promise<string> =>
        run(gateway, `${process.execPath} ${RUN_CELL} '${code}' ${kernel}`, ann);
      const status = async (): Promise<SystemStatus> =>
        JSON.parse(await run(gateway, 'nbos status --json'));
      const first = 'import os; data = bytearray(1 << 20); print(os.getuid(), os.getcwd())';
      assert.match(await cell(first), here(' 1000 /data/work/ann\n'));
      // A kernel starts on the hosts that are up, and gains its other replicas later.
      const isReplicated = async (): Promise<boolean> =>
        (await status()).kernels[0]!.replicas.filter((each) => each.process === 'ready').length ===
        3;
      await eventually(isReplicated, 120_000);
      const before = await status();
      const { id, replicas, executor } = before.kernels[0]!;
      assert.equal(replicas.map(({ host }) => host).sort(), ['gpu0', 'gpu1', 'gpu2']);
      assert.match(await run(gateway, 'nbos users', ann), /0 of 4/);

      const lost = replicas.find((each) => each.id === executor)!.host;
      process.kill(before.hosts.find((host) => host.id === lost)!.pid, 'SIGKILL');
      // A cell that is sent to the dead host before the gateway notices fails with ExecutorLost.
      const isNoticed = async (): Promise<boolean> =>
        (await status()).hosts.some((host) => host.id === lost && !host.up);
      await eventually(isNoticed, 120_000);
      assert.match(await cell('data[7] = 41; print(len(data))', id), ` ${1 << 20}\n`);
      await run(gateway, `nbos sleep ${id}`, ann);
      assert.is((await status()).kernels[0]!.state, 'asleep');
      assert.match(await cell('print(data[7] + 1)', id), ' 42\n');
    } finally {
      for (const child of serving) child.kill('SIGKILL');
      assert.equal(engines.stop(), []);
    }
  },
);

test.run();
