import type { Trace } from '../../traces/native/trace.ts';
import type { Latencies } from './latency.ts';

/**
 * The state size, model and data set of each cell: from the trace if given, else drawn at random.
 */
export class SessionTraits {
  private readonly trace: Trace;
  /**
   * maps a model's index in the trace to its index in `Latencies.models`; -1 if it is not listed
   * there
   */
  private readonly modelOfName: Int32Array;
  /**
   * maps a data set's index in the trace to its index in `Latencies.datasets`; -1 if not listed
   * there
   */
  private readonly datasetOfName: Int32Array;
  private readonly drawnModel: Int32Array;
  private readonly drawnDataset: Int32Array;
  private readonly drawnBytes: Float64Array;

  constructor(trace: Trace, latencies: Latencies) {
    this.trace = trace;
    this.modelOfName = Int32Array.from(trace.models, (name) => latencies.modelNamed(name));
    this.datasetOfName = Int32Array.from(trace.datasets, (name) => latencies.datasetNamed(name));
    const { count } = trace.sessions;
    this.drawnModel = new Int32Array(count);
    this.drawnDataset = new Int32Array(count);
    this.drawnBytes = new Float64Array(count);
    for (let session = 0; session < count; session++) {
      this.drawnModel[session] = latencies.modelOf(session);
      this.drawnDataset[session] = latencies.datasetOf(session);
      this.drawnBytes[session] = latencies.stateBytes(session);
    }
  }

  /** Index in `Latencies.models` of the model that a cell runs; -1 for none. */
  model(session: number, cell: number): number {
    const named = this.modelOfName[this.trace.cells.model[this.at(session, cell)]!]!;
    return named === -1 ? this.drawnModel[session]! : named;
  }

  /** Index in `Latencies.datasets` of the data set that a cell reads; -1 for none. */
  dataset(session: number, cell: number): number {
    const named = this.datasetOfName[this.trace.cells.dataset[this.at(session, cell)]!]!;
    return named === -1 ? this.drawnDataset[session]! : named;
  }

  /**
   * Size of the kernel's large variables after this cell. If the trace gives no size, returns the
   * size that was chosen at random for the session.
   */
  stateBytes(session: number, cell: number): number {
    if (cell < 0) return this.drawnBytes[session]!;
    const given = this.trace.cells.stateBytes[this.at(session, cell)]!;
    return given < 0 ? this.drawnBytes[session]! : given;
  }

  private at(session: number, cell: number): number {
    return this.trace.sessions.firstCell[session]! + cell;
  }
}
