import { NbosError } from '../core/errors.ts';
import type { GpuChoice, Place, Policy } from '../core/policies/policy.ts';
import { SHARED_POLICY_HOOK_MARK, sharedPolicy } from '../core/policies/shared.ts';
import { markIfPolicyReadsFuture } from './future-reading-policies.ts';
import { throwSite } from './policy-stack-trace.ts';

const NAN_HINT =
  ' NaN often comes from a field that does not exist: see docs/reference/policy-api.md#views.';

type Pure = (...values: never[]) => unknown;

const ACTIONS = [
  "a list of { kind: 'suspend', execution }, { kind: 'move', session, from, to }, { kind: 'hibernate', session } or { kind: 'drain', host }",
  (value: unknown) => Array.isArray(value) && value.every(isAction),
] as const;

/** For each policy function: a description of its valid results, and a test for them. */
const RETURNS: Readonly<
  Record<string, readonly [words: string, fits: (value: unknown) => boolean]>
> = {
  order: ['a number', isOrder],
  giveWay: ['a number', isOrder],
  gpu: ["one of its offers, 'wait' or undefined", isValidGpuChoiceResult],
  rate: ['a number above 0', (value) => Number.isFinite(value) && (value as number) > 0],
  state: ['an object', (value) => typeof value === 'object' && value !== null],
  onTimer: ACTIONS,
  onArrival: ACTIONS,
  onQueue: ['nothing', () => true],
  executor: ["a host's id, or undefined", isChoice],
  target: ["a host's id, or undefined", isChoice],
  place: ["{ host }, { host, gpus }, 'wait' or undefined", isValidPlaceResult],
  hosts: ['a whole number, or [least, most]', isHosts],
  onCell: ['nothing', () => true],
};

const MEMBERS = new Map<unknown, readonly string[]>([
  ['suspend', ['execution']],
  ['move', ['session', 'from', 'to']],
  ['hibernate', ['session']],
  ['drain', ['host']],
]);

function isAction(action: Record<string, unknown> | null): boolean {
  return MEMBERS.get(action?.['kind'])?.every((name) => Number.isInteger(action![name])) ?? false;
}

function isChoice(value: unknown): boolean {
  return value === undefined || Number.isInteger(value);
}

export function isValidPlaceResult(value: unknown): value is Place | 'wait' | undefined {
  if (value === undefined || value === 'wait') return true;
  const { host, gpus = [], ...others } = (value ?? {}) as Place;
  const hasIds = Array.isArray(gpus) && [host, ...gpus].every(Number.isInteger);
  return hasIds && Object.keys(others).length === 0;
}

export function isValidGpuChoiceResult(value: unknown): value is GpuChoice {
  if (value === undefined || value === 'wait') return true;
  const { host, gpu } = (value ?? {}) as Record<string, unknown>;
  return Number.isInteger(host) && Number.isInteger(gpu);
}

function isOrder(value: unknown): boolean {
  return typeof value === 'number' && !Number.isNaN(value);
}

function isHosts(value: unknown): boolean {
  const range = Array.isArray(value) ? value : [value, value];
  return range.length === 2 && range.every(Number.isInteger) && range[0] <= range[1];
}

/**
 * Wraps a policy's functions, so that an exception or invalid result is reported as the policy's
 * fault, with file and line. Otherwise it would look like a bug in the scheduler.
 * @param where names the policy if the error has no source location
 */
export function guardPolicy(policy: Policy, where: string): Policy {
  const guarded: Record<string, unknown> = { ...policy };
  for (const [name, [words, fits]] of Object.entries(RETURNS)) {
    const own = guarded[name] as Pure | undefined;
    if (own === undefined) continue;
    if (Reflect.get(own, SHARED_POLICY_HOOK_MARK) === name) {
      // Leave hooks inherited from `sharedPolicy` unwrapped: the scheduler recognises them by
      // identity.
      guarded[name] = Reflect.get(sharedPolicy, name);
      continue;
    }
    guarded[name] = function guardedCall(...values: never[]): unknown {
      let value: unknown;
      try {
        value = own(...values);
      } catch (error) {
        throw failure(error, name, where);
      }
      if (fits(value)) return value;
      throw new NbosError(
        'policy-failed',
        `${where}: ${name}() returned ${shown(value)}`,
        `It must return ${words}.${Number.isNaN(value) ? NAN_HINT : ''}`,
      );
    };
  }
  return markIfPolicyReadsFuture(guarded as unknown as Policy, policy);
}

function failure(error: unknown, name: string, where: string): NbosError {
  const { place = where, details } = throwSite(error, 'guardedCall');
  return new NbosError(
    'policy-failed',
    `${place}: ${name}() threw ${String(error)}${details}`,
    'Correct the policy.',
    { cause: error },
  );
}

function shown(value: unknown): string {
  return typeof value === 'number' ? String(value) : (JSON.stringify(value) ?? String(value));
}
