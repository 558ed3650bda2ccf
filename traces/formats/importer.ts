import type { HostType } from '../../core/config/options.ts';
import type { OnProgress } from '../../util/files/input.ts';
import type { ImportNoteList } from '../native/import-notes.ts';
import type { Trace } from '../native/trace.ts';
import type { RowErrorList } from '../tables/row-errors.ts';
import type { RecordedSite } from './dcgm-hardware.ts';
import type { ImportOptions, TraceFormat } from './import-options.ts';
import type { FileHead } from './jobs/headers.ts';

/** Everything that an importer is given to read one source. */
export interface ImportContext {
  /** path of the trace file or folder to import, as the user typed it */
  readonly path: string;
  /** name to give the trace if the source file contains none */
  readonly name: string;
  readonly source: string;
  readonly licence: string;
  readonly options: ImportOptions;
  readonly notes: ImportNoteList;
  /** receives the errors of unreadable rows, and either counts them or aborts the import */
  readonly faults: RowErrorList;
  readonly onProgress?: OnProgress | undefined;
}

/** What an importer returns: the trace, and any facts about its origin that the file gives. */
export interface ImportResult {
  readonly trace: Trace;
  /** the recorded cluster's servers and GPU models, as found in the --gpu-metrics file */
  readonly site?: RecordedSite | undefined;
  /** random seed with which the trace was generated, if the source file states one */
  readonly seed?: number | undefined;
  /** hosts of the cluster that the trace was recorded on */
  readonly hostTypes?: readonly HostType[] | undefined;
}

/** An importer for one trace format: detects the format and reads it. */
export interface Importer<F extends TraceFormat = TraceFormat> {
  readonly format: F;
  /** one-line description of the trace format, for help and error messages */
  readonly title: string;
  /** true if the trace must not be named after its file or folder, which may name a person */
  readonly isAnonymous?: boolean;
  /** for format detection: the name of a file whose presence marks a folder as this format */
  readonly markerFile?: string;
  /** for format detection: returns true if the first lines of a file match this format */
  readonly recognizes?: (head: FileHead) => boolean;
  /**
   * Streams the source into a trace.
   * @throws NbosError that names file, row and column
   */
  readonly read: (context: ImportContext) => Promise<ImportResult>;
}
