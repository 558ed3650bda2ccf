// time-limit: 900 s
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { ownCache } from '../../support/own-cache.ts';
import { testWithPart } from '../../support/skip.ts';
import { missingKernel } from './parts.ts';
import { isAlive, LONG_HOST_TIMEOUT, NO_POOL, System } from './system.ts';

/** Its pickle has 5 MB, which is more than a cell's budget allows on any machine. */
const LARGE = "rows = [f'{n:0100}' for n in range(50_000)]";
/** While the file `hold` exists, saving this takes a quarter of an hour, and leaves marks. */
const HELD = `import os, time
class Slow:
    def __reduce__(self):
        if os.path.exists('hold'):
            if self is rows[-1][0]:
                with open('saves', 'a') as file: file.write('.')
            open('saving', 'w').close()
            time.sleep(0.005)
        return Slow, ()
rows.append([Slow() for _ in range(200_000)])`;
const NO_PAUSES = ['--set', 'collectAfterMs=3600000', '--set', 'saveShare=0'];
const NOTEBOOK = JSON.stringify({ nbformat: 4, nbformat_minor: 5, metadata: {}, cells: [] });

ownCache();
const test = suite('saving that lags');

class Notebook {
  readonly system: System;
  readonly id: string;
  readonly client: Awaited<ReturnType<System['client']>>;

  constructor(system: System, { id, client }: Awaited<ReturnType<System['notebook']>>) {
    this.system = system;
    this.id = id;
    this.client = client;
  }

  /** What the cell prints, or its error. */
  async run(code: string): Promise<string> {
    const { text, reply } = await this.client.run(code);
    return reply['status'] === 'ok' ? text.trim() : `${reply['ename']}: ${reply['evalue']}`;
  }

  /** Changes `rows[0]`, and waits until the status shows that the cell is not saved. */
  async change(value: string): Promise<void> {
    const { reply } = await this.client.run(`rows[0] = '${value}'; rows = rows[:]`);
    await this.until(new RegExp(`^lagging: .* ${reply['execution_count']} are not saved yet`));
  }

  until(saving: RegExp): Promise<unknown> {
    return this.system.until(String(saving), async () => {
      const { state, reason } = (await this.system.kernel(this.id)).saving ?? {};
      return saving.test(`${state}: ${reason}`);
    });
  }

  async crash(): Promise<void> {
    const pid = async () => (await this.system.kernel(this.id)).replicas[0]!.pid;
    const before = await pid();
    this.system.kill(before);
    await this.system.until('a new process', async () => ![0, before].includes(await pid()));
  }
}

interface Site {
  system: System;
  workspace: string;
  open(name?: string): Promise<Notebook>;
}

function onSite(what: string, words: string[], body: (site: Site) => Promise<void>): void {
  testWithPart(test, missingKernel, what, async () => {
    const workspace = mkdtempSync(join(tmpdir(), 'nbos-lagging-'));
    const flags = [...NO_POOL, ...LONG_HOST_TIMEOUT, '--workspace', workspace];
    const system = await System.up([...flags, ...words]);
    const open = async (name = 'a.ipynb'): Promise<Notebook> => {
      if (!existsSync(join(workspace, name))) writeFileSync(join(workspace, name), NOTEBOOK);
      const env = { KERNEL_GPUS: '0', JPY_SESSION_NAME: name };
      return new Notebook(system, await system.notebook(env));
    };
    let left: unknown[] = [];
    try {
      await body({ system, workspace, open });
    } finally {
      // A site that stops waits for its last save.
      rmSync(join(workspace, 'hold'), { force: true });
      left = await system.stop();
      rmSync(workspace, { recursive: true, force: true });
    }
    assert.equal(left, [], 'left behind');
  });
}

const ONE_HOST = ['--hosts', '1'];

onSite(
  'status, crash and undo name the unsaved cells',
  [...ONE_HOST, ...NO_PAUSES],
  async (site) => {
    const notebook = await site.open();
    await notebook.run('import nbos, os; step = 1');
    await notebook.run(`step = 2; ${LARGE}`);
    // A cell that imports tells the log of its modules early, which must not hide the lag.
    const asked = await notebook.run(
      "import wave; step = 3; print(nbos.status()['unsaved_cells'])",
    );
    assert.is(asked, '[2]');
    await notebook.until(/^lagging: the changes of cells 2 to 3 are not saved yet$/);
    assert.match((await site.system.nbos(['status'])).stdout, 'not saved yet: cells 2 to 3');

    await notebook.crash();
    await notebook.until(/^incomplete: the changes of cells 2 to 3: the process ended before/);
    assert.is((await site.system.nbos(['sleep', notebook.id])).stderr, '');
    const after = await notebook.run("print(step, 'rows' in dir())");
    assert.match(
      after,
      /^StateChanged: .*\n- The changes of cells 2 to 3 were not saved\. Run from there again/,
    );
    assert.match(after, /^StateChanged: Your kernel crashed \(.*SIGKILL/);
    assert.not.match(after, 'GPU');
    assert.is(await notebook.run("print(step, 'rows' in dir())"), '1 False');

    await notebook.run(`step = 5; ${LARGE}`);
    const died = await notebook.run('import colorsys; os.abort()');
    assert.match(died, /lagged: cell 6\. Kept, as they were before cell 6,.*step/);

    await notebook.run(`step = 7; ${LARGE}`);
    await notebook.run('step = 8');
    const refused = await notebook.run('%undo');
    assert.match(refused, /after \[8\] was not saved whole: the changes of cell 8 were not saved/);
    assert.match(refused, /The last whole state before it is the one after \[5\]: %undo 5/);
    assert.match(await notebook.run('%undo 5'), /Removed: rows\./);
    assert.is(await notebook.run('print(step)'), '1');
    assert.match(await notebook.run('%undo 9'), /Restored: /);
    assert.is(await notebook.run('print(step, len(rows))'), '8 50000');
  },
);

onSite('whatever ends a process saves first', ['--hosts', '2', ...NO_PAUSES], async (site) => {
  const { system, open } = site;
  let notebook = await open();
  const { id } = notebook;
  const first = async (from = notebook) => (await from.run('print(rows[0])')).split('\n').at(-1);
  const succeeds = async (...words: string[]): Promise<void> => {
    const { status, stderr } = await system.nbos(words);
    assert.is(status, 0, stderr);
  };
  await notebook.run(LARGE);

  await notebook.change('kept');
  assert.match(await notebook.run('%keep one'), /^Kept\. "%undo one" returns to this state\.$/);
  await notebook.crash();
  assert.is(await first(), 'kept');

  await notebook.change('forked');
  await succeeds('fork', 'a.ipynb', '--to', 'b.ipynb');
  assert.is(await first(await open('b.ipynb')), 'forked');

  await notebook.change('asleep');
  await succeeds('sleep', id);
  assert.is(await first(), 'asleep');

  await notebook.change('drained');
  const host = async () => (await system.kernel(id)).replicas.map((each) => each.host).join();
  const before = await host();
  await succeeds('hosts', 'drain', before);
  await system.untilAvailable('it has moved', async () => !(await host()).includes(before));
  assert.is(await first(), 'drained');

  let shutdowns = 0;
  const close = async (): Promise<Notebook> => {
    await system.json(`/api/kernels/${id}`, { method: 'DELETE' });
    const reopened = await open();
    assert.match(await reopened.run(`%undo shutdown-${++shutdowns}`), 'Restored: rows');
    return reopened;
  };
  const stopSite = async (): Promise<Notebook> => {
    await system.again([]);
    const client = await system.untilAvailable('its kernel', () => system.client(id));
    return new Notebook(system, { id, client });
  };
  for (const end of [close, stopSite])
    for (const isInCell of [false, true]) {
      const value = `${end.name} ${isInCell}`;
      const { pid } = (await system.kernel(id)).replicas[0]!;
      await notebook.change(value);
      if (isInCell) {
        notebook.client.execute('print("ready", flush=True); import time; time.sleep(900)');
        await notebook.client.printed('ready');
      }
      notebook = await end();
      await system.until('its process has ended', async () => !isAlive(pid));
      assert.is(await first(), value);
    }
});

onSite('a save in a pause gives way to the user', ONE_HOST, async ({ workspace, open }) => {
  const notebook = await open();
  const [hold, saving] = [join(workspace, 'hold'), join(workspace, 'saving')];
  const untilSaving = async (): Promise<void> => {
    rmSync(saving, { force: true });
    await notebook.system.until('a save has begun', async () => existsSync(saving));
  };
  writeFileSync(hold, '');
  // Jedi takes seconds of CPU for its first completion.
  await notebook.run(`get_ipython().Completer.use_jedi = False\n${LARGE}\n${HELD}`);
  await untilSaving();
  assert.is(await notebook.run('step = 2; print(step)'), '2');
  await untilSaving();
  const asked = { code: 'ste', cursor_pos: 3 };
  const { content } = await notebook.client.ask('shell', 'complete_request', asked);
  assert.equal(content['matches'], ['step']);
  await untilSaving();
  await notebook.until(/^lagging: the changes of cells 1 to 2 /);
  // Only a new save begins with the first of the slow objects.
  const saves = (): number => readFileSync(join(workspace, 'saves'), 'utf8').length;
  const before = saves();
  notebook.client.send('shell', 'comm_msg', { comm_id: 'none', data: {} });
  await notebook.system.until('the save has begun again', async () => saves() > before);
  const interrupted = await notebook.client.ask('control', 'interrupt_request');
  assert.is(interrupted.content['status'], 'ok');

  rmSync(hold);
  await notebook.until(/^(saved|verifying)/);
  await notebook.crash();
  assert.is(await notebook.run('print(step, len(rows), len(rows[-1]))'), '2 50001 200000');
});

const IMPATIENT = ['collectAfterMs=3600000', 'maxLagMs=1'].flatMap((each) => ['--set', each]);

onSite('a user who never pauses is saved too', [...ONE_HOST, ...IMPATIENT], async ({ open }) => {
  const notebook = await open();
  await notebook.run(`import nbos; ${LARGE}`);
  const unsaved = () => notebook.run("print(nbos.status()['unsaved_cells'][:1])");
  assert.is(await unsaved(), '[1]');
  await notebook.system.until('cell 1 is saved', async () => (await unsaved()) !== '[1]');
  await notebook.crash();
  assert.match(await notebook.run('print(len(rows))'), /^50000/);
});

onSite(
  'three replicas lag too, and a stop saves first',
  ['--hosts', '3', ...NO_PAUSES],
  async (site) => {
    const { system } = site;
    const notebook = await site.open();
    await notebook.run(LARGE);
    await notebook.change('last');
    await system.again([]);
    const client = await system.untilAvailable('it is back', () => system.client(notebook.id));
    assert.match((await client.run('print(rows[0])')).text, /^last$/m);
  },
);

for (const [what, words] of [
  ['on a site without saveWithCellMs', [...ONE_HOST, '--set', 'saveWithCellMs=0']],
  ['with three replicas too', ['--hosts', '3', '--set', 'saveWithCellMs=0']],
] as const)
  onSite(`${what}, large state is saved with its cell`, [...words, ...NO_PAUSES], async (site) => {
    const notebook = await site.open();
    await notebook.run(`import os; ${LARGE}`);
    assert.not.match(await notebook.run('os.abort()'), 'lagged');
    assert.is(await notebook.run('print(len(rows))'), '50000');
  });

test.run();
