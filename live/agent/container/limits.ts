import { defaultsOf, optionsOf } from '../../limits.ts';

const ENGINE = {
  engineMs: [30_000, 'timeout of a request to the container engine'],
  engineQuickMs: [5_000, 'timeout of signalling or pausing a container'],
  engineGoneMs: [15_000, 'engine outage after which its kernels count as dead'],
  pullStallMs: [60_000, 'time after which a stalled image pull fails'],
  mountCheckMs: [10_000, 'timeout of checking a directory that a kernel will mount or work in'],
  containerEndMs: [20_000, 'timeout of stopping a container'],
  containerRemoveMs: [1_800_000, 'time after which removing a container is left to the next agent'],
  containerLogLines: [60, "most lines of a container's output logged per minute"],
  containerLogBytes: [2 ** 20, 'most output of a container read per minute'],
  containerLineLength: [500, 'most characters of a logged container line'],
} as const;

/** Limits of a host's work with its container engine, with their defaults. */
export const ENGINE_LIMITS = defaultsOf(ENGINE);
export type EngineLimits = typeof ENGINE_LIMITS;
export const ENGINE_OPTIONS = optionsOf('host', ENGINE);
