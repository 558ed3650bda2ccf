import { constants } from 'node:os';

/** The memory that ran out: the limit of a container, a user or the agent's cgroup, or the host's. */
export interface ExceededMemoryLimit {
  readonly of: keyof typeof OUT_OF_MEMORY;
  readonly mb: number;
  readonly cgroup?: string;
}

/** How a process or a container ended, as far as it is known. */
export interface ProcessExit {
  code: number | null;
  signal?: string | null;
  /** Set only if the OS reported an OOM kill. `true` stands for a container's limit. */
  outOfMemory?: boolean | ExceededMemoryLimit;
  /** the last lines that the process printed */
  words?: string;
}

/** An explanation for users of why a kernel's process ended, with advice. */
export interface ExitDiagnosis {
  /** the process's exit code or signal, followed by its usual meaning if that is known */
  cause: string;
  /** how the user can fix the cause of the exit; undefined if there is no advice */
  advice: string | undefined;
}

interface Meaning {
  means: string;
  advice: string | undefined;
}

const NATIVE =
  'Look for an extension module or native library in its last words; try another version of it.';

/** Explanations by exit code. Shells and container engines report death by signal N as 128 + N. */
const MEANINGS: Readonly<Record<number, Meaning>> = {
  0: { means: 'ended by itself', advice: undefined },
  125: {
    means: 'the engine could not start it',
    advice: "Read the engine's own message; an option such as a mount or a device is wrong.",
  },
  126: {
    means: 'its program is there but cannot be run',
    advice: "Use an image for this machine's processor, whose python3 the kernel's user may run.",
  },
  127: {
    means: 'its program, or the interpreter or C library that the program needs, is missing',
    advice:
      'Use an image with Python and ipykernel; a Python built for glibc does not run on musl (Alpine).',
  },
  132: {
    means: 'stopped by an instruction that this processor does not have',
    advice: 'A library was built for a newer processor: install another build of it.',
  },
  134: { means: 'aborted by a failed check in native code', advice: NATIVE },
  135: {
    means: 'crashed with a bus error, most often because /dev/shm is full',
    advice: 'Raise --shm-mb.',
  },
  136: { means: 'crashed with an arithmetic error in native code', advice: NATIVE },
  137: {
    means: 'killed, and the system reported no reason',
    advice: 'Look in `dmesg` and the system journal for the program or person that sent SIGKILL.',
  },
  139: { means: 'crashed with a bad memory access in native code', advice: NATIVE },
  143: { means: 'terminated by another process', advice: undefined },
};

const OUT_OF_MEMORY = {
  container: {
    means: 'ended because its memory limit was reached',
    advice: 'Raise --memory-mb, or work on less data at once.',
  },
  cgroup: {
    means: "out of memory: the limit that its host's kernels share was reached",
    advice:
      "Raise the memory limit of the agent's service, job or pod, or work on less data at once.",
  },
  user: {
    means: 'out of memory: the limit for all your notebooks, jobs and terminals was reached',
    advice: 'Shut down other kernels, or ask an administrator for more: nbos quota --memory-mb.',
  },
  host: {
    means: 'out of memory: all memory of its host was in use',
    advice: 'Shut down other kernels, or work on less data at once.',
  },
} satisfies Record<string, Meaning>;

/**
 * Patterns to look for in a dead process's last output, each with its explanation. The first match
 * takes precedence over the explanation of the exit code.
 */
const TOLD: readonly (readonly [RegExp, Meaning])[] = [
  [
    /No module named '?ipykernel/,
    {
      means: 'its Python has no ipykernel',
      advice: 'Install ipykernel there: python3 -m pip install ipykernel.',
    },
  ],
  [
    /version [`']?GLIBC[A-Z]*_[\d.]+'? not found/,
    {
      means: 'a library or program in it needs a newer C library',
      advice: 'Use a newer image, or packages built for this one.',
    },
  ],
  [
    /error while loading shared libraries: \S+|cannot open shared object file/,
    {
      means: 'a shared library is missing',
      advice: 'Install the library that its last words name.',
    },
  ],
  [
    /exec format error|cannot execute binary file/i,
    {
      means: 'its program was built for another processor',
      advice: "Use an image for this machine's processor.",
    },
  ],
  [
    /executable file not found|python3?: (command )?not found/,
    {
      means: 'it has no such program',
      advice: 'Use an image with python3 and ipykernel.',
    },
  ],
  // Printed by kernels of 0.3.0 and earlier, whose containers `nbos doctor` may still find.
  [
    /no word from its agent/,
    {
      means: 'exited because it lost contact with its agent',
      advice: 'Was the machine too busy, or the agent stopped? Its log tells more.',
    },
  ],
  [
    /No space left on device/,
    { means: 'a disk was full', advice: 'Free space on the disk that its last words name.' },
  ],
];

/** What ended a kernel, and what to do about it. */
export function diagnoseExit(exit: ProcessExit): ExitDiagnosis {
  const { code, signal = null, outOfMemory = false, words = '' } = exit;
  const number = signal === null ? 0 : (constants.signals[signal as NodeJS.Signals] ?? 0);
  const value = code ?? 128 + number;
  const named = signal === null ? `exit code ${value}` : `signal ${signal}`;
  const told = value === 0 ? undefined : TOLD.find(([pattern]) => pattern.test(words))?.[1];
  const meaning = outOfMemory ? meaningOfOom(outOfMemory) : (told ?? MEANINGS[value]);
  if (meaning === undefined)
    return { cause: named, advice: words === '' ? undefined : 'Its last words tell more.' };
  return { cause: `${named}: ${meaning.means}`, advice: meaning.advice };
}

function meaningOfOom(limit: true | ExceededMemoryLimit): Meaning {
  if (limit === true) return OUT_OF_MEMORY.container;
  const { means, advice } = OUT_OF_MEMORY[limit.of];
  const where = limit.cgroup === undefined ? '' : `, cgroup ${limit.cgroup}`;
  return { means: `${means} (${limit.mb} MB${where})`, advice };
}

/** The message that agents log, with `kernel` and `exit`, when a kernel process dies. */
export const KERNEL_DEATH_LOG_MESSAGE = 'a kernel process has died';

/** Separates a process's exit status from its last output, in one-line reports. */
export const LAST_OUTPUT_SEPARATOR = '; its last words: ';

/**
 * Parses the one-line description of a process's exit that agents log, and returns advice for it.
 */
export function adviceForExitText(told: string): string | undefined {
  const [how = '', words = ''] = told.split(LAST_OUTPUT_SEPARATOR);
  const code = /exit code (\d+)/.exec(how)?.[1];
  const signal = /signal (SIG[A-Z0-9]+)/.exec(how)?.[1] ?? null;
  if (code === undefined && signal === null) return '';
  const oom = Object.values(OUT_OF_MEMORY).find(({ means }) => how.includes(means));
  return (oom ?? diagnoseExit({ code: code === undefined ? null : Number(code), signal, words }))
    .advice;
}

/** One clause on how a process ended, with what that usually means. */
export function describeExit(code: number | null, signal: string | null): string {
  return diagnoseExit({ code, signal }).cause;
}
