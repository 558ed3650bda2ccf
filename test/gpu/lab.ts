import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import * as assert from 'uvu/assert';
import type { IdleGpuState } from '../../core/state/idle-gpu-state.ts';
import type { GpuMemoryUse } from '../../live/protocol/wire/gpu-memory.ts';
import { type Running, textOf } from '../system/e2e/notebook-client.ts';
import { pythonWithTorch } from './device.ts';
import { CELL_MS, GPUS, type Notebook, OneHost } from './one-host.ts';
import { setMachine } from './pretend-machine.ts';

/** A new site on pretend GPUs of 8 GB, with default settings. Its notebooks have imported `tiny`. */
export class Lab {
  readonly host: OneHost;
  #notebooks: Notebook[] = [];

  private constructor(host: OneHost) {
    this.host = host;
  }

  static async up(gpus = 1, options: readonly string[] = [], flags: string[] = []): Promise<Lab> {
    // Parking then copies nothing, so large models take no memory of this machine.
    setMachine({ park_mb_per_s: 20_000 });
    const settings = ['gpuForeignMb=1024', 'parkedMb=30000', ...options];
    return new Lab(await OneHost.up(settings, 1, flags, GPUS.slice(0, gpus)));
  }

  /** A notebook with a model of this size. Without one, CUDA has not started in it. */
  async notebook(modelMb = 0): Promise<Notebook> {
    const notebook = await this.host.notebook();
    this.#notebooks.push(notebook);
    await notebook.printed('%%gpus 0\nimport tiny');
    if (modelMb === 0) return notebook;
    await notebook.printed(`model = tiny.load(${modelMb})`);
    await this.until('it is measured', async () => (await this.kept(notebook))?.peakMb);
    return notebook;
  }

  /** Sends a cell as JupyterLab does, so that it is told why it waits. */
  start({ client }: Notebook, code: string): Running {
    return client.execute(code, { limitMs: CELL_MS, metadata: { cellId: 'cell' } });
  }

  /** Starts a training, and returns the function that interrupts it. */
  async train(notebook: Notebook, before = ''): Promise<() => Promise<void>> {
    const cell = this.start(notebook, `${before}\ntiny.train_until('never')`);
    await this.untilShown(cell, /training/);
    return async () => {
      await this.interrupt(notebook);
      assert.is((await cell.done)['ename'], 'KeyboardInterrupt');
    };
  }

  async interrupt({ id }: Notebook): Promise<void> {
    await this.host.system.fetch(`/api/kernels/${id}/interrupt`, { method: 'POST' });
  }

  until<T>(what: string, ask: () => Promise<T | undefined | false>): Promise<T> {
    return this.host.system.until(what, ask);
  }

  async untilShown({ outputs }: Pick<Running, 'outputs'>, text: RegExp): Promise<void> {
    await this.until(`${text}`, async () => text.test(textOf(outputs))).catch(() =>
      assert.unreachable(`expected ${text}, found: ${textOf(outputs)}`),
    );
  }

  async untilLogged(text: string): Promise<void> {
    const logs = join(this.host.system.data, 'logs');
    const has = (name: string): boolean =>
      name.endsWith('.ndjson') && readFileSync(join(logs, name), 'utf8').includes(text);
    await this.until(`a log has ${text}`, async () => readdirSync(logs).some(has));
  }

  async kept({ id }: Notebook): Promise<IdleGpuState | undefined> {
    const { kernels } = await this.host.system.status();
    return kernels.find((each) => each.id === id)?.replicas[0]?.kept;
  }

  async untilState(notebook: Notebook, state: IdleGpuState['state'] | undefined): Promise<void> {
    await this.until(`it is ${state}`, async () => (await this.kept(notebook))?.state === state);
  }

  async memory(): Promise<GpuMemoryUse | undefined> {
    return (await this.host.system.status()).hosts[0]?.gpuMemory?.[0];
  }

  async journal(): Promise<string> {
    return (await this.host.system.fetch('/nbos/journal')).text();
  }

  /** A program that somebody has started over SSH holds this much while `work` lasts. */
  async besideOutsider(mb: number, work: () => Promise<void>): Promise<void> {
    const code = `import sys, tiny; tiny.load(${mb}); sys.stdin.read()`;
    const child = spawn(await pythonWithTorch(), ['-c', code]);
    const ended = once(child, 'exit');
    try {
      await this.until('it is seen', async () => (await this.memory())!.outsideMb > mb);
      await work();
    } finally {
      child.stdin.end();
      await ended;
    }
  }

  /** Closes all notebooks, and waits until the GPU is empty. */
  async clear(): Promise<void> {
    setMachine({ exclusive: 0, mismatch: 0, unusable_mb: 0 });
    for (const { id } of this.#notebooks.splice(0))
      await this.host.system.fetch(`/api/kernels/${id}`, { method: 'DELETE' });
    await this.until('the GPU is empty', async () => {
      const use = await this.memory();
      return use !== undefined && use.runningMb + use.idleMb + use.outsideMb === 0;
    });
  }

  async stop(): Promise<void> {
    setMachine({ park_mb_per_s: 0, hides_memory: 0 });
    await this.host.stop();
  }
}
