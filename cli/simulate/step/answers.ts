import { z } from 'zod';
import { NbosError } from '../../../core/errors.ts';
import type { GpuChoice, GpuOffer, HostView, Place } from '../../../core/policies/policy.ts';
import { isValidGpuChoiceResult, isValidPlaceResult } from '../../../sim/policy-guard.ts';

/** Checks the answers of the program of `nbos step`. Each function throws `policy-failed`. */

export const DECISIONS = ['place', 'gpu', 'next', 'preempt'] as const;
export type Decision = (typeof DECISIONS)[number];

const CHOICE = z.strictObject({ decide: z.array(z.enum(DECISIONS)).min(1) });
const RANKS = z.strictObject({ ranks: z.record(z.string(), z.number()) }).optional();
const VICTIMS = z.strictObject({ preempt: z.array(z.int()) }).optional();

/** A line from the program, undefined at the end of its output, and the step that it answers. */
export interface Answer {
  readonly line: string | undefined;
  readonly step: number;
}

/** The decisions that a first answer asks for, or undefined if it is an ordinary answer. */
export function decisionsIn(answer: Answer): Decision[] | undefined {
  if (!answer.line?.includes('"decide"')) return undefined;
  const hint = `Answer {"decide":[…]} with some of ${JSON.stringify(DECISIONS)}.`;
  return parse(answer, fits(CHOICE), hint).decide;
}

export function placeIn(
  answer: Answer,
  offered: readonly HostView[],
  gpuMillis: number,
): Place | 'wait' | undefined {
  const hint = 'Answer each step with one line: {"host":0}, {"host":0,"gpus":[1]}, "wait" or null.';
  const place = parse(answer, isValidPlaceResult, hint);
  if (typeof place === 'object') checkPlace(place, offered, gpuMillis, answer.step);
  return place;
}

export function gpuIn(answer: Answer, offers: readonly GpuOffer[]): GpuChoice {
  const hint = 'Answer each step with one line: {"host":0,"gpu":1}, "wait" or null.';
  const choice = parse(answer, isValidGpuChoiceResult, hint);
  checkGpu(choice, offers, answer.step);
  return choice;
}

export function ranksIn(answer: Answer, isOpen: (id: number) => boolean): [number, number][] {
  const hint = 'Answer {"ranks":{"ID":NUMBER}} with the id of each cell to rank, or null.';
  const ranks = Object.entries(parse(answer, fits(RANKS), hint)?.ranks ?? {});
  const [unknown] = ranks.find(([id]) => !isOpen(Number(id))) ?? [];
  if (unknown === undefined) return ranks.map(([id, rank]) => [Number(id), rank]);
  const message = `step ${answer.step}: the answer ranks cell ${unknown}, which is unknown or done`;
  throw new NbosError('policy-failed', message, hint);
}

export function victimsIn(answer: Answer, isRunning: (id: number) => boolean): number[] {
  const hint = 'Answer {"preempt":[ID]} with the ids of cells whose state is "running", or null.';
  const victims = [...new Set(parse(answer, fits(VICTIMS), hint)?.preempt)];
  const idle = victims.find((id) => !isRunning(id));
  if (idle === undefined) return victims;
  const message = `step ${answer.step}: the answer preempts cell ${idle}, which does not run`;
  throw new NbosError('policy-failed', message, hint);
}

function fits<Value>(schema: z.ZodType<Value>): (value: unknown) => value is Value {
  return (value): value is Value => schema.safeParse(value).success;
}

function parse<Value>(
  { line, step }: Answer,
  isValid: (value: unknown) => value is Value,
  hint: string,
): Value {
  try {
    const answer: unknown = JSON.parse(line ?? '') ?? undefined;
    if (isValid(answer)) return answer;
  } catch {
    // Invalid JSON is reported like any other invalid answer.
  }
  const found = line === undefined ? 'the end of the input' : `'${line.slice(0, 80)}'`;
  throw new NbosError('policy-failed', `step ${step}: found ${found}`, hint);
}

function checkGpu(answer: GpuChoice, offers: readonly GpuOffer[], step: number): void {
  if (typeof answer !== 'object') return;
  if (offers.some(({ host, gpu }) => host === answer.host && gpu === answer.gpu)) return;
  const valid = offers.map(({ host, gpu }) => JSON.stringify({ host, gpu }));
  throw new NbosError(
    'policy-failed',
    `step ${step}: the answer names GPU ${answer.gpu} of host ${answer.host}, which was not offered`,
    `Answer with ${valid.join(', ')}, "wait" or null.`,
  );
}

/**
 * Validates the host and GPUs that the external program chose. The scheduler would reject a bad
 * choice too, but its error would blame the policy given with --policy.
 */
function checkPlace(
  { host, gpus }: Place,
  offered: readonly HostView[],
  gpuMillis: number,
  step: number,
): void {
  const free = offered.find(({ id }) => id === host)?.freeGpuMillis;
  if (free === undefined)
    throw new NbosError(
      'policy-failed',
      `step ${step}: the answer names host ${host}, which was not offered`,
      `Answer with an offered host (${offered.map(({ id }) => id).join(', ')}), "wait" or null.`,
    );
  const [count, each] = [Math.ceil(gpuMillis / 1000), Math.min(1000, gpuMillis)];
  if (gpus && !(new Set(gpus).size === count && gpus.every((gpu) => free[gpu]! >= each)))
    throw new NbosError(
      'policy-failed',
      `step ${step}: the answer names the GPUs [${gpus}] of host ${host}, whose freeGpuMillis are [${free}]`,
      `Choose ${count} with at least ${each} free, or leave "gpus" out.`,
    );
}
