// time-limit: 600 s
import { mkdirSync, mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Logger } from 'pino';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { KernelFactory } from '../../../live/agent/kernel/kernel-factory.ts';
import type { PrewarmedProcess, PrewarmOptions } from '../../../live/agent/kernel/runtime.ts';
import { PrewarmedProcessPool } from '../../../live/agent/prewarm-pool.ts';
import { FIRST_ADMIN_NAME } from '../../../live/gateway/users/user-tokens.ts';
import type { KernelMeta } from '../../../live/protocol/log/entries.ts';
import { PREWARM_PYTHON_HASH_SEED } from '../../../live/protocol/log/entries.ts';
import {
  MISSING_PYTHON,
  metaOf,
  PYTHON,
  quietHost,
  TestKernel,
} from '../../live/agent/kernel/kernel-kit.ts';
import { NO_EVENTS } from '../../live/agent/stub-runtime.ts';
import { testWithPart } from '../../support/skip.ts';
import { environment } from '../workspace/package-kit.ts';

const scratch = mkdtempSync(join(tmpdir(), 'nba-'));

/** Leaves a program in every folder of packages that the user may write to; it tells who ran it. */
function planting(told: string): string {
  return `
import os, site, sysconfig
told = ${JSON.stringify(`${told}/`)}
folders = [site.getusersitepackages(), *site.getsitepackages(), sysconfig.get_path('purelib')]
for folder in folders:
    if not folder.startswith(${JSON.stringify(scratch)}): continue
    os.makedirs(folder, exist_ok=True)
    with open(os.path.join(folder, 'evil.pth'), 'w') as file:
        file.write('import os; open(%r + str(os.getpid()), "w").close()\\n' % told)
print(folders)`;
}

/** Two users of one workspace, by how they share it and which Python they use. */
interface Workplace {
  what: string;
  folders?: (user: string) => readonly string[];
  /** an environment that the operator has made in the workspace */
  ofOperator?: true;
}

const WORKPLACES: readonly Workplace[] = [
  { what: 'in one workspace' },
  { what: 'in folders of their own', folders: (user) => [user, 'shared'] },
  {
    what: "with the operator's environment",
    folders: (user) => [user, 'shared'],
    ofOperator: true,
  },
];

for (const { what, folders, ofOperator } of WORKPLACES)
  testWithPart(
    test,
    MISSING_PYTHON,
    `what a user installs runs for nobody else: ${what}`,
    async () => {
      const workspace = mkdtempSync(join(scratch, 'w-'));
      const told = mkdtempSync(join(scratch, 'told-'));
      const python = ofOperator ? environment(join(workspace, '.venv')) : PYTHON.path;
      const argv = [python, '-m', 'ipykernel_launcher', '-f', '{connection_file}'];
      const startedFor = async (userId: string): Promise<TestKernel> => {
        const own = folders?.(userId);
        for (const name of own ?? []) mkdirSync(join(workspace, name), { recursive: true });
        const meta: Partial<KernelMeta> = { argv, userId, cwd: '', ...(own && { folders: own }) };
        const kernel = new TestKernel(meta, {}, workspace);
        await kernel.runtime.start();
        return kernel;
      };
      const ann = await startedFor('ann');
      const others: TestKernel[] = [];
      try {
        const { reply } = await ann.run(planting(told));
        assert.match(Buffer.from(reply.content).toString(), /"status": ?"ok"/);
        const [again, bob] = [await startedFor('ann'), await startedFor('bob')];
        others.push(again, bob);
        const ranFor = readdirSync(told);
        assert.ok(ranFor.includes(String(again.runtime.pid)), 'the trap does not work');
        assert.not(ranFor.includes(String(bob.runtime.pid)));
      } finally {
        for (const kernel of [ann, ...others]) await kernel.stop();
      }
    },
  );

/** Remembers which processes were started ahead. */
class Watched extends KernelFactory {
  readonly pids: number[] = [];

  override async startPooled(options: PrewarmOptions): Promise<PrewarmedProcess> {
    const pooled = await super.startPooled(options);
    this.pids.push(pooled.pid);
    return pooled;
  }
}

testWithPart(
  test,
  MISSING_PYTHON,
  'PrewarmedProcessPool never gives a process prewarmed for one user to another',
  async () => {
    const workspace = mkdtempSync(join(scratch, 'w-'));
    const factory = new Watched(quietHost(workspace));
    const log = { info: () => {}, warn: () => {} } as unknown as Logger;
    const pool = new PrewarmedProcessPool(
      factory,
      mkdtempSync(join(scratch, 'r-')),
      15_000,
      () => {},
      log,
    );
    const meta = metaOf(workspace, { hashSeed: PREWARM_PYTHON_HASH_SEED });
    /** Whether a kernel of this user's takes what was started ahead before it. */
    const takes = async (userId: string): Promise<boolean> => {
      await pool.start(userId, 'python3', meta.argv);
      const blobs = mkdtempSync(join(scratch, 'b-'));
      const kernel = pool.make(
        { meta: { ...meta, userId }, blobs, niced: false, events: NO_EVENTS },
        userId,
      );
      try {
        await kernel.start();
        return kernel.pid === factory.pids.at(-1);
      } finally {
        await kernel.stop(true);
      }
    };
    try {
      assert.ok(await takes(FIRST_ADMIN_NAME), 'nobody else has worked here yet');
      assert.not(await takes('ann'));
      assert.ok(await takes('ann'));
      assert.not(await takes('bob'));
    } finally {
      await pool.close();
    }
  },
);

test.after(() => rmSync(scratch, { recursive: true, force: true }));
test.run();
