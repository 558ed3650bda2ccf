// Workload traces: `loadTrace` reads any supported format into a `Trace` (native/trace.ts).

export { CsvWriter, escapeCsv } from '../util/files/csv.ts';
export { detectFormat } from './formats/detect.ts';
export {
  IMPORT_OPTIONS,
  type ImportOption,
  type ImportOptionName,
  type ImportOptions,
  TRACE_FORMATS,
  type TraceFormat,
} from './formats/import-options.ts';
export { type LoadedTrace, type LoadOptions, loadTrace } from './formats/load.ts';
export { readOpenbNodes } from './formats/openb.ts';
export { checkTrace, type TraceCheckResult, type TraceFinding } from './inspect/check.ts';
export { fitToHosts, type OversizePolicy } from './native/oversized-sessions.ts';
export { mean, quantileSorted, sortedCopy } from './native/quantiles.ts';
export type { CellColumns, ImportNote, SessionColumns, Trace } from './native/trace.ts';
export {
  type CellInput,
  type SessionInput,
  TraceBuilder,
  type TraceMeta,
} from './native/trace-builder.ts';
export { type NativeWriteOptions, writeNativeTrace } from './native/writer.ts';
export {
  ReportTable,
  RunFolder,
  type RunMetadata,
  readReport,
  readRun,
} from './runs/run-folder.ts';
export { readTable, type TableReadResult, type TableRow } from './tables/table.ts';
