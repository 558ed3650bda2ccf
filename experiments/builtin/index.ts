export { findStudy, STUDIES } from './find-study.ts';
export type { StudyOptions } from './study-workloads.ts';
