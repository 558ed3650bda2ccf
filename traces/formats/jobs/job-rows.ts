import { growableFloat64, growableUint32 } from '../../../util/growable-array.ts';
import { NameInterner, ResourceInterner } from '../../native/interning.ts';
import type { DictionaryColumn } from '../../native/trace-builder.ts';

/**
 * A text column of a job table, such as user names. Stores each distinct name once, and for each
 * job the index of its name. Index 0 means that the job has no name in this column.
 */
export class InternedTextColumn {
  readonly list: NameInterner;
  readonly of = growableUint32();

  constructor(what: string, max: number) {
    this.list = new NameInterner(what, max);
  }

  name(job: number): string {
    return this.list.names[this.of.data[job] ?? 0]!;
  }

  /**
   * Removes the name from each job whose name `isUnwanted`, and returns the number of such jobs.
   */
  clear(isUnwanted: (name: string) => boolean): number {
    const unwanted = this.list.names.map(isUnwanted);
    if (!unwanted.includes(true)) return 0;
    let count = 0;
    for (let job = 0; job < this.of.length; job++) {
      if (!unwanted[this.of.data[job]!]) continue;
      this.of.data[job] = 0;
      count++;
    }
    return count;
  }

  column(): DictionaryColumn<string> {
    return { values: this.list.names, numbers: this.of.data };
  }
}

/** The jobs of a table as columns, in the order of its rows. */
export class JobRows {
  /** job ids from the table; empty if it has no id column */
  readonly ids: string[] = [];
  /** each job's submit time: in the table's own unit until `convertJobTimesToMs` converts it to ms */
  readonly submit = growableFloat64();
  readonly duration = growableFloat64();
  /**
   * Indexes of the jobs whose run time was missing and was computed as end minus start. Such a run
   * time has the unit of the timestamps, not the unit of the run time column.
   */
  readonly timedByEnds = new Set<number>();
  readonly users = new InternedTextColumn('users', 0xffffffff);
  /** each job's notebook session, if the table has a session column */
  readonly sessions = new InternedTextColumn('sessions', 0xffffffff);
  readonly gpuTypes = new InternedTextColumn('GPU types', 0xffff);
  readonly models = new InternedTextColumn('models', 0xffff);
  /** each job's partition; empty without --partitions */
  readonly partitions = new InternedTextColumn('partitions', 0xffff);
  readonly shapes = new ResourceInterner();
  readonly shape = growableUint32();
  /** each job's priority; empty if the table has no priority column */
  readonly priority: number[] = [];
  /** each job's time from submission to deadline, in the unit of `submit`; -1 for no deadline */
  readonly dueIn: number[] = [];
  /** each job's number of hosts; empty if the table has no such column */
  readonly hostCount: number[] = [];
  /** each job's time limit; empty without --estimates limits */
  readonly estimateMs: number[] = [];
  /** each job's wait, or -1 if it is unknown: in the unit of `submit`, or in ms from a wait column */
  readonly waited: number[] = [];
  /** each job's measured GPU memory and utilisation; empty if the table has no such column */
  readonly gpuMemoryMb: (number | undefined)[] = [];
  readonly utilizationPct: (number | undefined)[] = [];

  get count(): number {
    return this.submit.length;
  }
}
