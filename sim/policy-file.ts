import { createHash } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { dirname, extname, resolve } from 'node:path';
import { z } from 'zod';
import { AUTO_POLICY_DESCRIPTION, chooseAutoPolicy } from '../core/auto-policy.ts';
import type { PartialConfig } from '../core/config/options.ts';
import { NbosError } from '../core/errors.ts';
import { POLICIES } from '../core/policies/index.ts';
import { type Policy, SHAPES } from '../core/policies/policy.ts';
import { parseConfig } from '../util/config/config.ts';
import { didYouMeanHint } from '../util/text/suggest.ts';
import { markIfPolicyReadsFuture } from './future-reading-policies.ts';
import { importPolicyModule } from './import-policy-module.ts';
import { guardPolicy } from './policy-guard.ts';
import { throwSite } from './policy-stack-trace.ts';

export { buildRunConfig } from './run-config.ts';

/** The first line of esbuild's error message. The causes follow on the next lines. */
const BUILD_ERROR_HEADING = /^Build failed with \d+ errors?:$/;

/** A loaded policy, with the path and hash of its source file if it is not built in. */
export interface ResolvedPolicy {
  readonly policy: Policy;
  /**
   * SHA-256 of the policy's file and of the files it imports by relative path; '' for a built-in
   * policy
   */
  readonly hash: string;
  /** absolute path of the policy's source file; absent for a built-in policy */
  readonly file?: string;
}

/**
 * A policy by the name of a built-in one, or by the path of a .ts or .js file whose default export
 * is a policy. Throws `policy-unknown`, `file-not-found` or `policy-invalid` naming file and
 * member.
 * @param cluster the options by which the name `auto` chooses a policy
 */
export async function resolvePolicy(
  nameOrPath: string,
  ...cluster: readonly PartialConfig[]
): Promise<ResolvedPolicy> {
  if (nameOrPath === AUTO_POLICY_DESCRIPTION.name)
    return { policy: chooseAutoPolicy(...cluster), hash: '' };
  if (Object.hasOwn(POLICIES, nameOrPath)) return { policy: POLICIES[nameOrPath]!, hash: '' };
  if (isPath(nameOrPath)) return loadPolicyFile(nameOrPath);
  if (existsSync(nameOrPath)) throw notJavaScriptError(nameOrPath);
  const file = ['ts', 'js'].map((ending) => `./${nameOrPath}.${ending}`).find(existsSync);
  throw new NbosError(
    'policy-unknown',
    `no policy is named "${nameOrPath}"`,
    file
      ? `Did you mean the file ${file}?`
      : didYouMeanHint(nameOrPath, [...Object.keys(POLICIES), AUTO_POLICY_DESCRIPTION.name]),
  );
}

function isPath(word: string): boolean {
  return /[/\\]/.test(word) || /\.[cm]?[jt]s$/.test(word);
}

function notJavaScriptError(path: string): NbosError {
  return new NbosError(
    'policy-invalid',
    `${path} is not a policy file: its name does not end in .ts or .js`,
    'A scheduler in another language drives `nbos step` instead: see docs/policies.md#schedulers-in-other-languages.',
  );
}

async function loadPolicyFile(path: string): Promise<ResolvedPolicy> {
  const file = resolve(path);
  if (!existsSync(file)) throw new NbosError('file-not-found', `${path}: no such policy file`);
  if (!/^(\.([cm]?[jt]s|[jt]sx|json))?$/.test(extname(file))) throw notJavaScriptError(path);
  let loaded: unknown;
  try {
    loaded = await importPolicyModule(file);
  } catch (error) {
    const first = String((error as Error | undefined)?.message ?? error)
      .split('\n')
      .filter((line) => line !== '' && !BUILD_ERROR_HEADING.test(line));
    const reason = first.find((line) => /:\d+:\d+/.test(line)) ?? first[0];
    const { place = path, details } = throwSite(error, importPolicyModule.name);
    const message = `${place}: it cannot be loaded: ${reason}${details}`;
    throw new NbosError('policy-invalid', message, '', { cause: error });
  }
  const own = checkPolicy(unwrapDefault(loaded), path);
  const policy = markIfPolicyReadsFuture(guardPolicy(own, path), own, readFileSync(file, 'utf8'));
  return { policy, hash: hashWithImports(file), file };
}

/** A CommonJS file that sets `exports.default` has its default export wrapped twice. */
function unwrapDefault(loaded: unknown): unknown {
  let value = loaded;
  for (let depth = 0; depth < 2; depth++) {
    const inner = (value as { default?: unknown } | null)?.default;
    if (inner === undefined) break;
    value = inner;
  }
  return value;
}

const WORDS = /^[a-z0-9]+(-[a-z0-9]+)*$/;
const yesNo = z.boolean('expected true or false');
const pure = z.custom<(...values: never[]) => unknown>(
  (value) => typeof value === 'function',
  'expected a function',
);
function oneOf<const W extends readonly [string, ...string[]]>(...words: W) {
  return z.enum(words, `expected one of ${words.join(', ')}`);
}

const POLICY = z.strictObject({
  name: z.string('expected a name').regex(WORDS, 'expected lower-case words joined by hyphens'),
  summary: z.string('expected one sentence').min(1, 'expected one sentence'),
  defaults: z.record(z.string(), z.unknown(), 'expected an object of options'),
  container: oneOf('session', 'execution', 'pool'),
  commit: oneOf('placement', 'execution'),
  replicated: yesNo,
  stateRead: oneOf('never', 'unless-warm', 'always'),
  stateWrite: oneOf('none', 'background', 'critical'),
  deviceLoad: oneOf('once', 'each'),
  migrates: yesNo,
  dynamicRequests: yesNo,
  billing: oneOf('committed', 'reserved'),
  options: z
    .record(
      z.string(),
      z.strictObject({
        default: z.number('expected a number'),
        meaning: z.string('expected a sentence'),
      }),
      'expected an object of { default, meaning }',
    )
    .optional(),
  executor: pure.optional(),
  target: pure.optional(),
  place: pure.optional(),
  gpu: pure.optional(),
  giveWay: pure.optional(),
  hosts: pure.optional(),
  onCell: pure.optional(),
  whileIdle: yesNo.optional(),
  order: pure.optional(),
  takesTurns: yesNo.optional(),
  backfills: yesNo.optional(),
  everyMs: z.number('expected ms').int('expected whole ms').min(1, 'expected ms from 1').optional(),
  onTimer: pure.optional(),
  onQueue: pure.optional(),
  onArrival: pure.optional(),
  state: pure.optional(),
  rate: pure.optional(),
  suspends: yesNo.optional(),
});

/**
 * Policy names that users' files may not use. Newer built-in names are not reserved, because
 * existing files may already use them.
 */
const RESERVED_NAMES = ['reservation', 'batch-fcfs', 'notebookos', 'lcp', 'gandiva'];

/** Checks the default export of a policy file; `where` names the file in errors. */
export function checkPolicy(value: unknown, where: string): Policy {
  if (typeof value !== 'object' || value === null)
    throw new NbosError(
      'policy-invalid',
      `${where}: its default export is not a policy`,
      'End the file with `export default { name: …, … } satisfies Policy`.',
    );
  const policy = checkTraits(checkMembers(value, where), where);
  if (RESERVED_NAMES.includes(policy.name) && POLICIES[policy.name] !== policy)
    throw new NbosError(
      'policy-invalid',
      `${where}: name: "${policy.name}" is a built-in policy; choose another name`,
    );
  return policy;
}

function checkTraits(policy: Policy, where: string): Policy {
  const fault = misfit(policy);
  if (fault !== undefined) throw new NbosError('policy-invalid', `${where}: ${fault}`);
  return policy;
}

/** Validates a policy object from a script, and wraps its functions with `guardPolicy`. */
export function validateAndGuardPolicy(value: unknown): Policy {
  if (typeof value !== 'object' || value === null)
    throw new NbosError(
      'policy-invalid',
      `policy: found ${String(value)}; expected a name, a path or a policy object`,
    );
  const where = `policy ${(value as Partial<Policy>).name ?? 'without a name'}`;
  return guardPolicy(checkTraits(checkMembers(value, where), where), where);
}

function checkMembers(value: object, where: string): Policy {
  const result = POLICY.safeParse(value);
  if (!result.success) {
    const issue = result.error.issues[0]!;
    if (issue.code === 'unrecognized_keys')
      throw new NbosError(
        'policy-invalid',
        `${where}: unknown member "${issue.keys[0]}"`,
        didYouMeanHint(issue.keys[0]!, Object.keys(POLICY.shape)),
      );
    const member = issue.path.join('.');
    const found = member in value ? '' : ', found nothing';
    throw new NbosError('policy-invalid', `${where}: ${member}: ${issue.message}${found}`);
  }
  parseConfig(result.data['defaults'], `${where}: defaults`);
  return value as Policy;
}

/**
 * Describes the first field of the policy that contradicts its other fields; undefined if none
 * does.
 */
function misfit(policy: Policy): string | undefined {
  return impossibleTrait(policy) ?? contradiction(policy);
}

/**
 * If the policy matches none of the valid combinations in `SHAPES`, describes the first field that
 * differs from the closest combination.
 */
function impossibleTrait(policy: Policy): string | undefined {
  const traits = policy as unknown as Readonly<Record<string, unknown>>;
  const misfits = Object.entries(SHAPES).map(([shape, allowed]) => ({
    shape,
    wrong: Object.entries(allowed).filter(
      ([trait, values]) => !(values as readonly unknown[]).includes(traits[trait]),
    ),
  }));
  const nearest = misfits.sort((a, b) => a.wrong.length - b.wrong.length)[0]!;
  const [trait, values] = nearest.wrong[0] ?? [];
  if (trait === undefined) return undefined;
  return (
    `${trait}: ${JSON.stringify(traits[trait])} cannot work in a policy of the shape ` +
    `'${nearest.shape}', which the other traits describe; expected ${values!.join(' or ')}`
  );
}

function contradiction(policy: Policy): string | undefined {
  if ((policy.everyMs === undefined) !== (policy.onTimer === undefined))
    return 'everyMs and onTimer: each requires the other';
  if (policy.suspends === true && (policy.onTimer ?? policy.onArrival) === undefined)
    return 'suspends: only onTimer and onArrival can suspend, and there is neither';
  if (policy.whileIdle === true && policy.onTimer === undefined)
    return 'whileIdle: it says when onTimer is called, and there is none';
  if ((policy.executor ?? policy.target) !== undefined && policy.container !== 'session')
    return "executor and target: they choose among the replicas of kernels, so `container` must be 'session'; use `place` for cells";
  if (policy.backfills === true && policy.container === 'session')
    return "backfills: it orders the containers of single cells, so `container` must not be 'session'";
  if (policy.place !== undefined && policy.container === 'session')
    return 'place: it places the containers of single cells; use `target` for kernels, and `gpu` for shared GPUs';
  if (policy.hosts !== undefined && policy.defaults.scaling !== 'predictive')
    return "hosts: it is asked only with defaults.scaling 'predictive'";
  if (policy.defaults.queueOrder === 'policy' && policy.order === undefined)
    return "defaults.queueOrder: 'policy' needs the function `order`";
  return undefined;
}

/** SHA-256 over a file and, in order of import, the files that it imports by relative path. */
function hashWithImports(file: string): string {
  const hash = createHash('sha256');
  const seen = new Set<string>();
  const visit = (path: string): void => {
    if (seen.has(path) || !existsSync(path)) return;
    seen.add(path);
    const text = readFileSync(path, 'utf8');
    hash.update(text).update('\0');
    for (const [, target] of text.matchAll(/(?:from|import)\s*\(?\s*['"](\.[^'"]+)['"]/g))
      visit(resolve(dirname(path), target!));
  };
  visit(file);
  return hash.digest('hex');
}
