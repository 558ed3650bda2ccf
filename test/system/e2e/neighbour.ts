import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import * as assert from 'uvu/assert';
import { fill, type SmallMachine } from './small-machine.ts';

const HOLD_MEMORY = `import sys
held = [b'x' * (1 << 20) for _ in range(int(sys.argv[1]))]
print(flush=True)
sys.stdin.read()`;

/** Another program on a small machine, which fills its disk or takes its memory. */
export class Neighbour {
  readonly #machine: SmallMachine;
  readonly #memoryMb: number;
  #process: ChildProcess | undefined;

  constructor(machine: SmallMachine, memoryMb: number) {
    this.#machine = machine;
    this.#memoryMb = Math.floor(memoryMb);
  }

  get #file(): string {
    return join(this.#machine.disk, 'filler');
  }

  get disk(): string {
    return this.#machine.disk;
  }

  get hasFilledDisk(): boolean {
    return existsSync(this.#file);
  }

  /** Fills the disk from outside the cgroup, so that the file takes none of its memory. */
  fillDisk(): void {
    fill(this.#file);
  }

  async fillMemory(): Promise<void> {
    if (this.#process !== undefined) return;
    const [program, ...words] = this.#machine.memory.prefix;
    const child = spawn(program!, [...words, 'python3', '-c', HOLD_MEMORY, `${this.#memoryMb}`]);
    this.#process = child;
    await Promise.race([once(child.stdout, 'data'), once(child, 'exit')]);
  }

  async leave(): Promise<void> {
    rmSync(this.#file, { force: true });
    const child = this.#process;
    this.#process = undefined;
    if (child === undefined) return;
    assert.is(child.signalCode ?? child.exitCode, null, 'the neighbour was killed');
    child.kill();
    await once(child, 'exit');
  }
}
