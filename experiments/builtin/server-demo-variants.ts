import { OPTIONS, type PartialConfig } from '../../core/config/options.ts';
import type { RunSummary } from '../../sim/record/summary.ts';
import type { PeopleProfileName } from '../../traces/synthesize/lab-and-class-traces.ts';
import {
  CLASS_PROFILE_NAME,
  CULLING_POLICY_NAME,
  EVALUATED_POLICY_NAME,
  PLAIN_POLICY_NAME,
  type ServerSpec,
} from './one-server-setup.ts';

/** What `nbos demo --server` simulates: the reader's server, and changes of one thing each. */

export interface DemoServer extends ServerSpec {
  readonly profile: PeopleProfileName;
}

export interface ServerVariant {
  /**
   * `given`: the reader's server. `bound`: the same, with GPU memory that never runs out.
   * `people`: fewer people. `range`: another assumption.
   */
  readonly kind: 'given' | 'bound' | 'people' | 'range';
  readonly label: string;
  readonly server: DemoServer;
  /**
   * further options; in `range` variants they affect only NotebookOS, so plain sharing is not rerun
   */
  readonly config?: PartialConfig;
  readonly policies: readonly string[];
}

/** The simulated days of one variant under one policy. */
export interface VariantResult {
  readonly variant: ServerVariant;
  readonly policy: string;
  readonly days: readonly { readonly seed: number; readonly summary: RunSummary }[];
}

export const DEMO_POLICIES = [
  EVALUATED_POLICY_NAME,
  PLAIN_POLICY_NAME,
  CULLING_POLICY_NAME,
] as const;
/** The other sizes of the group, as multiples of `--users`. */
const PEOPLE_FACTORS = [0.5, 0.75];
const MODELS_GB = [2, 5, 10];
const UNLIMITED_GB = OPTIONS.gpuSizeMb.max / 1000;

export function variantsOf(server: DemoServer): ServerVariant[] {
  const { profile, users, modelGb, gpuGb } = server;
  const other = (
    kind: ServerVariant['kind'],
    label: string,
    change: Partial<DemoServer>,
  ): ServerVariant => {
    return {
      kind,
      label,
      server: { ...server, ...change },
      policies: [EVALUATED_POLICY_NAME, PLAIN_POLICY_NAME],
    };
  };
  const without = (label: string, config: PartialConfig): ServerVariant => {
    return { kind: 'range', label, server, config, policies: [EVALUATED_POLICY_NAME] };
  };
  const sizes = new Set(PEOPLE_FACTORS.map((factor) => Math.ceil(factor * users)));
  const models = profile.endsWith('-mixed') ? [] : MODELS_GB;
  return [
    { kind: 'given', label: 'as above', server, policies: DEMO_POLICIES },
    {
      kind: 'bound',
      label: 'unlimited GPU memory',
      server: { ...server, gpuGb: UNLIMITED_GB },
      // Disable oversized batches, which would fill a GPU of any size.
      config: { oversizedShare: 0 },
      policies: [PLAIN_POLICY_NAME],
    },
    ...[...sizes]
      .filter((size) => size !== users)
      .map((size) => other('people', String(size), { users: size })),
    profile === CLASS_PROFILE_NAME
      ? other('range', 'separate notebooks', { profile: 'class-run-all' })
      : other('range', 'one lesson for all', { profile: CLASS_PROFILE_NAME }),
    ...models
      .filter((gb) => gb !== modelGb && gb <= gpuGb)
      .map((gb) => other('range', `${gb} GB models`, { modelGb: gb })),
    without('without parking', { parking: false }),
    without('without asking for room', { askForRoom: 0 }),
  ];
}
