/** A cell or a command, with its raw answer. */
export interface TrialTranscriptEntry {
  input: string;
  /** the status of a cell's reply, or a command's return code */
  status: string | number;
  output: string;
  ms: number;
}

export interface StepRecord {
  name: string;
  result: 'passed' | 'failed' | 'skipped';
  found: string;
  ms: number;
  cells: TrialTranscriptEntry[];
}

/** What `nbos doctor --gpu` collects for `--report`. */
export interface GpuTrialEvidence {
  steps: StepRecord[];
  /** options of the simulator */
  simulator: Record<string, number | boolean>;
  /** versions and settings */
  facts: Record<string, unknown>;
  /** warnings and errors of the private system */
  log: string[];
  /** names and tokens that must not appear in the file */
  secrets: string[];
}
