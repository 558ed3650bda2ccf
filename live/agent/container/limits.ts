import { limitDefaultsOf, limitsToOptions } from '../../protocol/limit-definitions.ts';

const ENGINE = {
  pullStallMs: [60_000, 'time after which a stalled image pull fails'],
  mountCheckMs: [10_000, 'timeout of checking a directory that a kernel will mount or work in'],

  /** Timeout of a request to the container engine. */
  engineMs: 30_000,
  /** Timeout of signalling or pausing a container. */
  engineQuickMs: 5_000,
  /** Engine outage after which its kernels count as dead. */
  engineGoneMs: 15_000,
  /** Timeout of stopping a container. */
  containerEndMs: 20_000,
  /** Time after which removing a container is left to the next agent. */
  containerRemoveMs: 1_800_000,
  /** Most lines of a container's output logged per minute. */
  containerLogLines: 60,
  /** Most output of a container read per minute. */
  containerLogBytes: 2 ** 20,
  /** Most characters of a logged container line. */
  containerLineLength: 500,
} as const;

/** Limits of a host's work with its container engine, with their defaults. */
export const CONTAINER_ENGINE_LIMITS = limitDefaultsOf(ENGINE);
export type EngineLimits = typeof CONTAINER_ENGINE_LIMITS;
export const ENGINE_LIMIT_OPTIONS = limitsToOptions('host', ENGINE);
