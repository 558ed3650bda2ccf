import type { Config } from '../../core/config/options.ts';
import { type Trace, UNKNOWN_MB } from '../../traces/native/trace.ts';
import type { LatencyModel } from './latency.ts';

const BYTES_PER_MB = 1e6;

/**
 * The state size, model size and data set of each cell: from the trace if given, else drawn.
 */
export class SessionDataSizes {
  private readonly trace: Trace;
  private readonly latencies: LatencyModel;
  /** each session's GPU memory; undefined if the trace has none, or the options override it */
  private readonly tracedMb: readonly number[] | undefined;
  /**
   * maps a model's index in the trace to its index in `LatencyModel.models`; -1 if it is not listed
   * there
   */
  private readonly modelOfName: Int32Array;
  /**
   * maps a data set's index in the trace to its index in `LatencyModel.datasets`; -1 if not listed
   * there
   */
  private readonly datasetOfName: Int32Array;
  private readonly drawnModel: Int32Array;
  private readonly drawnDataset: Int32Array;
  /** for each session: the size of its large variables after a cell without `stateBytes` */
  private readonly usualBytes: Float64Array;

  constructor(trace: Trace, latencies: LatencyModel, { modelSizesFrom }: Config) {
    this.trace = trace;
    this.latencies = latencies;
    this.tracedMb = modelSizesFrom === 'trace' ? trace.sessions.gpuMemoryMb : undefined;
    this.modelOfName = Int32Array.from(trace.models, (name) => latencies.modelNamed(name));
    this.datasetOfName = Int32Array.from(trace.datasets, (name) => latencies.datasetNamed(name));
    const { count } = trace.sessions;
    this.drawnModel = new Int32Array(count);
    this.drawnDataset = new Int32Array(count);
    this.usualBytes = new Float64Array(count);
    for (let session = 0; session < count; session++) {
      this.drawnModel[session] = latencies.modelOf(session);
      this.drawnDataset[session] = latencies.datasetOf(session);
      const mb = this.tracedMb?.[session] ?? UNKNOWN_MB;
      this.usualBytes[session] =
        mb === UNKNOWN_MB ? latencies.stateBytes(session) : mb * BYTES_PER_MB;
    }
  }

  hasTracedSize(session: number): boolean {
    return (this.tracedMb?.[session] ?? UNKNOWN_MB) !== UNKNOWN_MB;
  }

  /** Size of the model that a cell runs; 0 for none. */
  modelMb(session: number, cell: number): number {
    const mb = this.tracedMb?.[session] ?? UNKNOWN_MB;
    if (mb !== UNKNOWN_MB) return mb;
    const named = this.modelOfName[this.trace.cells.model[this.at(session, cell)]!]!;
    return this.latencies.modelMb(named === -1 ? this.drawnModel[session]! : named);
  }

  /** Index in `LatencyModel.datasets` of the data set that a cell reads; -1 for none. */
  dataset(session: number, cell: number): number {
    const named = this.datasetOfName[this.trace.cells.dataset[this.at(session, cell)]!]!;
    return named === -1 ? this.drawnDataset[session]! : named;
  }

  /**
   * Size of the kernel's large variables after this cell. If the trace gives no size, returns the
   * session's GPU memory, or else a size that was chosen at random for the session.
   */
  stateBytes(session: number, cell: number): number {
    if (cell < 0) return this.usualBytes[session]!;
    const given = this.trace.cells.stateBytes[this.at(session, cell)]!;
    return given < 0 ? this.usualBytes[session]! : given;
  }

  private at(session: number, cell: number): number {
    return this.trace.sessions.firstCell[session]! + cell;
  }
}
