// time-limit: 900 s
// The random days of ../gpu-days with real PyTorch, on one pretend GPU and without their pauses.
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { seedCount, seedsWith } from '../support/seeds.ts';
import { textOf } from '../system/e2e/notebook-client.ts';
import { BLOCK_MB, type Day, type MemoryStep, randomDay } from '../system/gpu-days/day.ts';
import { pythonWithTorch } from './device.ts';
import { Lab } from './lab.ts';
import { CELL_MS, type Notebook, onPretend } from './one-host.ts';

const WAITS = /NotebookOS: waiting/;
/** A model is a block of PyTorch's allocator, since a tensor of that size would really be saved. */
const LIBRARY = `import os, time, torch
models, refusals = {}, []
def block(mb): return torch.empty(mb << 20, dtype=torch.uint8, device='cuda')
def batch(mb): len([block(${BLOCK_MB}) for _ in range(mb // ${BLOCK_MB})])
def load(mb):
    for pointer in models.pop(os.getpid(), ()): torch.cuda.caching_allocator_delete(pointer)
    models[os.getpid()] = pointers = []
    for _ in range(mb // ${BLOCK_MB}):
        pointers.append(torch.cuda.caching_allocator_alloc(${BLOCK_MB} << 20))
def catching(function, mb):
    try: function(mb)
    except torch.OutOfMemoryError: refusals.append(function.__name__)`;
/** Without parking, the scheduler would spare each such model for minutes, as slow to save. */
const NOTHING_TO_SAVE = ['storeWriteMbPerS=100000', 'stateLoadMbPerS=100000', 'rebuildMs=1000'];
const PLAIN_KERNEL = `${LIBRARY}
import sys
for line in sys.stdin:
    catching(lambda _: exec(line), 0)
    print(set(refusals) <= {'block'} and torch.cuda.mem_get_info()[0] > 400 << 20, flush=True)`;

function codeOf(steps: readonly MemoryStep[]): string {
  const lines = steps.map((step) => {
    if (step.to === 'load' || step.to === 'batch') return `${step.to}(${step.mb})`;
    if (step.to === 'empty-cache') return 'torch.cuda.empty_cache()';
    return `catching(${step.to === 'fill' ? 'batch' : 'block'}, 100_000)`;
  });
  return [...lines, 'torch.cuda.synchronize()'].join('; ');
}

/** Whether plain processes get all their memory, and leave the margin of running cells free. */
async function fitsPlainly({ people, actions }: Day): Promise<boolean> {
  const python = await pythonWithTorch();
  const processes = people.map(() => {
    const child = spawn(python, ['-W', 'ignore', '-c', PLAIN_KERNEL], {
      stdio: ['pipe', 'pipe', 'inherit'],
    });
    return {
      child,
      ended: once(child, 'exit'),
      lines: createInterface(child.stdout)[Symbol.asyncIterator](),
    };
  });
  try {
    for (const { person, steps } of actions) {
      if (steps === undefined) continue;
      processes[person]!.child.stdin.write(`${codeOf(steps)}\n`);
      if ((await processes[person]!.lines.next()).value !== 'True') return false;
    }
    return true;
  } finally {
    for (const { child } of processes) child.stdin.end();
    await Promise.all(processes.map(({ ended }) => ended));
  }
}

/** Waits until the state that is shown for each notebook fits what the driver has of its process. */
async function statesAreTrue(lab: Lab): Promise<void> {
  const query = ['--query-compute-apps=pid,used_memory', '--format=csv,noheader,nounits'];
  let untrue: unknown[] = [];
  const agree = async (): Promise<boolean> => {
    const { kernels } = await lab.host.system.status();
    const listed = execFileSync('nvidia-smi', query, { encoding: 'utf8' });
    untrue = kernels.flatMap(({ notebookState, replicas: [replica] }) => {
      const { is } = notebookState!;
      const isOnGpu = new RegExp(`^${replica?.pid}, [1-9]`, 'm').test(listed);
      const hasCuda = replica?.kept !== undefined;
      const isAway = is === 'parked' || is === 'suspended';
      const fits =
        is === 'waiting' || is === 'starting' || (isAway ? !isOnGpu : isOnGpu || !hasCuda);
      return fits ? [] : { notebookState, replica, listed };
    });
    return untrue.length === 0;
  };
  await lab.until('the states are true', agree).catch(() => assert.equal(untrue, []));
}

/** Returns all that the cells have printed. The day goes on once a cell has its memory, or waits. */
async function liveHere(lab: Lab, { people, actions }: Day, folder: string): Promise<string> {
  const notebooks: Notebook[] = [];
  for (const _ of people) notebooks.push(await lab.notebook());
  await Promise.all(notebooks.map((each) => each.printed(`%%gpus 0\n${LIBRARY}`)));
  const lives = people.map(() => Promise.resolve());
  const cells: (ReturnType<Lab['start']> | undefined)[] = [];
  const open = people.map(() => 0);
  let printed = '';
  let started = 0;
  const insist = async (person: number, code: string): Promise<void> => {
    for (let run = 0; run < 2; run++) {
      const isAlone = open.every((count, other) => other === person || count === 0);
      const number = ++started;
      cells[person] = lab.start(notebooks[person]!, code);
      const { status, evalue = '' } = await cells[person].done.catch((error) => {
        throw new Error(
          `${error}. The last cells showed: ${cells.map((each) => textOf(each?.outputs ?? [])).join('\n--\n')}`,
        );
      });
      printed += `${textOf(cells[person].outputs)}${evalue}`;
      if (status === 'ok') return;
      assert.not.ok(isAlone && number === started, `it failed beside idle notebooks: ${evalue}`);
    }
    assert.unreachable(`a cell keeps failing: ${printed}`);
  };
  for (const [at, { person, steps }] of actions.entries()) {
    const end = actions.findIndex((each, index) => index > at && each.person === person);
    if (steps === undefined) writeFileSync(join(folder, `${at}`), '');
    else {
      const code = `${codeOf(steps)}; print('has ${at}.', flush=True)
while not os.path.exists('${join(folder, `${end}`)}'): time.sleep(0.1)`;
      open[person]!++;
      lives[person] = lives[person]!.then(() => insist(person, code)).finally(
        () => open[person]!--,
      );
      // A failure is thrown at the end of the day.
      lives[person].catch(() => undefined);
    }
    const goesOn = async (): Promise<boolean> => {
      const text = textOf(cells[person]?.outputs ?? []);
      return open[person] === 0 || text.includes(`has ${at}.`) || WAITS.test(text);
    };
    await lab.host.system.until(`action ${at} is done`, goesOn, CELL_MS);
    await statesAreTrue(lab);
  }
  await Promise.all(lives);
  return printed;
}

for (const seed of seedsWith(seedCount(2, 2), []))
  onPretend(
    test,
    `the random workload of NBOS_SEED=${seed} does no worse than on plain processes`,
    async () => {
      const day = randomDay(seed, { maxPeople: 3, cells: 8 });
      const fits = await fitsPlainly(day);
      const folder = mkdtempSync(join(tmpdir(), 'nbos-day-'));
      const lab = await Lab.up(1, ['timeSliceMs=1h', ...NOTHING_TO_SAVE]);
      try {
        const printed = await liveHere(lab, day, folder);
        const gaveWay = /parked"|"rebuilt"/.test(await lab.journal());
        console.log(JSON.stringify({ seed, fits, gaveWay, waited: WAITS.test(printed) }));
        if (fits) assert.not.ok(gaveWay || /out of memory|GPU memory/.test(printed), printed);
      } finally {
        await lab.stop();
        rmSync(folder, { recursive: true });
      }
    },
  );

test.run();
