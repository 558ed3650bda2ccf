/// <reference types="node" preserve="true" />
// The library entry point of the package: load traces, simulate and compare policies, and report.
export type { Config, HostType, PartialConfig, ScheduledFault } from '../core/config/options.ts';
export { type ErrorCode, NbosError } from '../core/errors.ts';
export { POLICIES } from '../core/policies/index.ts';
export type { Policy } from '../core/policies/policy.ts';
export type { ReportName } from '../core/record/columns.ts';
export { SCENARIOS } from '../sim/scenarios.ts';
export type { RunResult, RunTimings } from '../sim/simulate.ts';
export {
  type LoadedTrace,
  type LoadOptions,
  loadTrace,
  ReportTable,
  readReport,
  type Trace,
} from '../traces/index.ts';
export { resample, type SampleRequest, sample } from '../traces/native/trace-transforms.ts';
export { type SynthesisRequest, synthesize, synthesizeDemo } from '../traces/synthesize/index.ts';
export { type Matrix, parseExperiment, readExperiment } from './matrix/matrix.ts';
export type { ComparedMeasure, ComparedPolicy } from './report/comparison.ts';
export { type Verdict, verdictsOf } from './report/comparison-verdicts.ts';
export { writeReport } from './report/report.ts';
export { type Study, studyOf } from './report/study.ts';
export {
  type ComparedPolicies,
  type ComparedPolicies as Comparison,
  type ComparedRun,
  type CompareOptions,
  compare,
} from './run/compare.ts';
export { type ExperimentOptions, type ExperimentOutcome, runExperiment } from './run/runner.ts';
export { type SimulateRequest, simulate } from './run/simulate.ts';
