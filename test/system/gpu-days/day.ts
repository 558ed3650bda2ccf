import { Dice } from '../../core/random-run.ts';

/** What a cell does with GPU memory, as with PyTorch: freed tensors stay in its cache. */
export type MemoryStep =
  /** replaces the model by one of this size */
  | { readonly to: 'load'; readonly mb: number }
  /** allocates so much in blocks, and frees it */
  | { readonly to: 'batch'; readonly mb: number }
  /** allocates one tensor that no GPU can hold, or blocks until that fails, and catches the error */
  | { readonly to: 'overshoot' | 'fill' }
  /** as `batch`, but the cell fails or is interrupted there, and its traceback keeps the blocks */
  | { readonly to: 'break-off'; readonly mb: number }
  /** as `batch`, with as much of this as the process is told is free */
  | { readonly to: 'take-free'; readonly mb: number }
  | { readonly to: 'empty-cache' };

export const BLOCK_MB = 200;

export interface Person {
  /** a script has one cell, and exits after it */
  readonly isScript: boolean;
  /** its process holds a value that a restart would lose */
  readonly isPinned: boolean;
  /** its library allocates by a call that the stand-in does not wrap, and so never asks for room */
  readonly bypassesWrapper: boolean;
  /** its memory is mapped in small pieces, each of which asks for room at its first failure */
  readonly mapsMemory?: boolean;
  /** its allocations wait with Python's GIL, so that its helper cannot answer */
  readonly holdsGil?: boolean;
  /** its cell is a terminal's program or waits at a prompt, and holds memory without computing */
  readonly idlesInCell: boolean;
}

/** A person starts a cell, which takes these steps and then computes. Without steps, the cell ends. */
export interface Action {
  readonly person: number;
  readonly steps?: readonly MemoryStep[];
  readonly pauseMs: number;
}

export interface Day {
  readonly gpusMb: readonly number[];
  /** what the driver and a display keep of each GPU */
  readonly reserveMb: number;
  /** the part of each GPU that the driver shows as free, and never gives out */
  readonly unusableMb: number;
  /** a program outside NotebookOS holds this much of the first GPU */
  readonly outsideMb: number;
  /** `cannot-restore`: the driver parks a process, and then destroys it */
  readonly driver: 'parks' | 'old' | 'cannot-restore';
  /** the host's trial has shown that the driver cannot restore mapped memory */
  readonly losesMapped?: boolean;
  readonly people: readonly Person[];
  readonly actions: readonly Action[];
}

/** A day on one server. Every person's work fits the largest GPU when that is empty. */
export function randomDay(seed: number, { maxPeople = 6, cells = 14 } = {}): Day {
  const dice = new Dice(seed);
  const isCrowded = seed % 2 === 0;
  const people = Array.from({ length: dice.between(2, maxPeople) }, (_, at) => ({
    isScript: at > 1 && dice.chance(30),
    isPinned: dice.chance(30),
    bypassesWrapper: dice.chance(15),
    idlesInCell: dice.chance(15),
  }));
  const blocks = (max: number): number => BLOCK_MB * dice.between(1, max);
  const load = (): MemoryStep => ({ to: 'load', mb: blocks(isCrowded ? 18 : 3) });
  const stepsOf = (): MemoryStep[] =>
    dice.of<MemoryStep[]>([
      [load()],
      [{ to: 'batch', mb: blocks(isCrowded ? 16 : 4) }],
      [{ to: 'batch', mb: blocks(16) }, { to: 'empty-cache' }],
      [{ to: isCrowded ? 'fill' : 'overshoot' }, { to: 'batch', mb: BLOCK_MB }],
      [{ to: 'load', mb: 0 }, { to: 'empty-cache' }],
      [],
    ]);
  const actions: Action[] = [];
  const running = new Set<number>();
  const end = (person: number): void => {
    if (running.delete(person)) actions.push({ person, pauseMs: 4_000 });
  };
  // In a lesson, everybody grows to the same size within seconds, and trains at once.
  const lesson =
    isCrowded && dice.chance(50) ? [load(), { to: 'batch', mb: blocks(16) } as const] : [];
  for (const person of lesson.length > 0 ? people.keys() : []) {
    actions.push({ person, steps: lesson, pauseMs: dice.of([0, 250, 3_000, 20_000]) });
    running.add(person);
  }
  for (let cell = 0; cell < cells; cell++) {
    const person = dice.between(0, people.length - 1);
    const isNew = actions.every((each) => each.person !== person);
    end(person);
    if (people[person]!.isScript && !isNew) continue;
    const steps = [...(isNew ? [load()] : []), ...stepsOf()];
    actions.push({ person, steps, pauseMs: dice.chance(10) ? 70_000 : 6_000 });
    running.add(person);
    if (dice.chance(65)) end(person);
  }
  for (const person of running) end(person);
  const gpusMb = dice.of([[8_192], [8_192], [8_192, 8_192], [6_144, 8_192]]);
  return {
    gpusMb,
    reserveMb: dice.of([0, 300]),
    unusableMb: dice.of([0, 60]),
    outsideMb: gpusMb.length > 1 ? dice.of([0, 0, 3_000]) : 0,
    driver: dice.of(['parks', 'parks', 'parks', 'old', 'cannot-restore']),
    people,
    actions,
  };
}

/** Changes some people's libraries and some cells. Its own dice leave the rest of the day as it is. */
export function withOtherCode(day: Day, seed: number): Day {
  const dice = new Dice(seed + 1);
  const changed = (step: MemoryStep): MemoryStep[] => {
    if (step.to === 'fill' && dice.chance(30)) return [{ to: 'break-off', mb: 100_000 }];
    if (step.to !== 'batch') return [step];
    return [{ to: dice.of(['batch', 'batch', 'break-off', 'take-free'] as const), mb: step.mb }];
  };
  return {
    ...day,
    losesMapped: dice.chance(20),
    people: day.people.map((each) => ({
      ...each,
      mapsMemory: dice.chance(30),
      holdsGil: dice.chance(30),
    })),
    actions: day.actions.map((each) =>
      each.steps === undefined ? each : { ...each, steps: each.steps.flatMap(changed) },
    ),
  };
}
