import { assert } from '../errors.ts';
import type { Execution } from './execution.ts';

const NONE: readonly Execution[] = [];

/** The executions that are under way on each host, suspended ones included, in no fixed order. */
export class RunningCellsByHost {
  private readonly byHost: Execution[][] = [];

  on(host: number): readonly Execution[] {
    return host < this.byHost.length ? this.byHost[host]! : NONE;
  }

  add(execution: Execution): void {
    while (this.byHost.length <= execution.ranOn) this.byHost.push([]);
    this.byHost[execution.ranOn]!.push(execution);
  }

  remove(execution: Execution): void {
    const runs = this.byHost[execution.ranOn]!;
    const at = runs.indexOf(execution);
    assert(at !== -1, 'a run ended that the index of runs does not have');
    runs[at] = runs[runs.length - 1]!;
    runs.pop();
  }
}
