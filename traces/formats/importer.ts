import type { HostType } from '../../core/config/options.ts';
import type { OnProgress } from '../files/input.ts';
import type { NoteList } from '../native/notes.ts';
import type { Trace } from '../native/trace.ts';
import type { FaultList } from '../tables/faults.ts';
import type { ImportOptions, TraceFormat } from './import-options.ts';
import type { Head } from './jobs/headers.ts';
import type { Site } from './site.ts';

/** Everything that an importer is given to read one source. */
export interface ImportContext {
  /** file or folder, as the user named it */
  readonly path: string;
  /** name to give the trace if the source file contains none */
  readonly name: string;
  readonly source: string;
  readonly licence: string;
  readonly options: ImportOptions;
  readonly notes: NoteList;
  /** handles rows that cannot be read */
  readonly faults: FaultList;
  readonly onProgress?: OnProgress | undefined;
}

export interface Imported {
  readonly trace: Trace;
  /** what --gpu-metrics says about the cluster */
  readonly site?: Site | undefined;
  /** random seed with which the trace was generated, if the source file states one */
  readonly seed?: number | undefined;
  /** hosts of the cluster that the trace was recorded on */
  readonly hostTypes?: readonly HostType[] | undefined;
}

/** An importer for one trace format: detects the format and reads it. */
export interface Importer<F extends TraceFormat = TraceFormat> {
  readonly format: F;
  /** one-line description, for help and error messages */
  readonly title: string;
  /** a folder that contains a file of this name has this format */
  readonly tellingFile?: string;
  /** whether a file that starts with these lines has this format */
  readonly tells?: (head: Head) => boolean;
  /**
   * Streams the source into a trace.
   * @throws NbosError that names file, row and column
   */
  readonly read: (context: ImportContext) => Promise<Imported>;
}
