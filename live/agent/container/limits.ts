import { defaultsOf, optionsOf } from '../../limits.ts';

const ENGINE = {
  engineMs: [30_000, 'the container engine must answer a request within so long'],
  engineQuickMs: [5_000, '… and must signal or pause a container within so long'],
  engineGoneMs: [15_000, 'kernels count as dead when their engine is away for so long'],
  pullStallMs: [60_000, 'the pull of an image fails when nothing has come for so long'],
  containerEndMs: [20_000, 'a container must end within so long when it is told to'],
  containerRemoveMs: [
    1_800_000,
    "a container that stays for so long is left to the host's next agent",
  ],
  containerLogLines: [60, "lines a minute of a container's output that go to the host's log"],
  containerLogBytes: [2 ** 20, '… and how much of its output is read in a minute'],
  containerLineLength: [500, 'characters of such a line'],
} as const;

/** Limits of a host's work with its container engine, with their defaults. */
export const ENGINE_LIMITS = defaultsOf(ENGINE);
export type EngineLimits = typeof ENGINE_LIMITS;
export const ENGINE_OPTIONS = optionsOf('host', ENGINE);
