// How the defaults of sites from earlier releases differ from a new site's defaults. A site keeps
// the defaults of the release that created it until its operator adopts newer defaults, so the rows
// of a published release must never change.

import { type GivenLimits, LIVE_OPTIONS } from './options.ts';

/** Defaults that are not options. */
interface Behaviour {
  /** the policy of a site with real GPUs */
  readonly policy: 'notebookos' | 'auto';
  /** whether the policy `auto` shares the GPUs of fixed hosts, or lends them whole */
  readonly sharesGpus: boolean;
  /** whether each start chooses the policy for the site's hosts, or only the first start */
  readonly reviewsPolicy: boolean;
  /** whether `auto` also shares the GPUs of a site that rents machines */
  readonly sharesWhileRenting: boolean;
  readonly takeGpus: 'always' | 'auto';
  readonly refusesOpenNetworks: boolean;
  readonly sendsOptionsToHosts: boolean;
}

export interface SiteDefaults extends Behaviour {
  /** the release's defaults for the options whose default has changed since */
  readonly overrides: GivenLimits;
  /**
   * the release's defaults for the options whose default changed in that release or earlier. A site
   * stores these values and sends them to its hosts, because an older version of NotebookOS has
   * different built-in defaults.
   */
  readonly limits: GivenLimits;
}

/** A value, and a description for operators of what the release's change does. */
type Row<Value> = readonly [value: Value, effect: string];

interface Changes {
  /** the new behaviour */
  readonly behaviour?: { readonly [Name in keyof Behaviour]?: Row<Behaviour[Name]> };
  /** each changed option's previous default; the current default is in the option's definition */
  readonly replaced?: Readonly<Record<string, Row<number>>>;
}

/** The behaviour of 0.3.0 and all earlier releases. */
const FIRST: Behaviour = {
  policy: 'notebookos',
  sharesGpus: false,
  reviewsPolicy: false,
  sharesWhileRenting: false,
  takeGpus: 'always',
  refusesOpenNetworks: false,
  sendsOptionsToHosts: false,
};

const CHANGES = {
  '0.3.0': {},
  '0.4.0': {
    behaviour: {
      policy: ['auto', 'a site with real GPUs gets the policy that suits its hosts'],
      takeGpus: ['auto', 'only cells that may use a GPU take one'],
      refusesOpenNetworks: [true, 'a Docker network that is open between users is refused'],
    },
    replaced: {
      hibernateGraphAfterMin: [120, 'autograd graphs do not delay hibernation'],
    },
  },
  '0.5.0': {
    behaviour: {
      sharesGpus: [true, 'cells share a GPU while their memory fits'],
    },
    replaced: {
      keepAwakeDays: [0, 'kernels on fixed hosts hibernate for memory, not after an idle hour'],
      saveWithCellMs: [0, 'large state is saved in pauses, so a crash can lose the last cells'],
      keptTerminals: [200, "a terminal's output is deleted when it closes"],
      gpuQuotaCountsKernels: [1, 'the GPU quota limits running cells, not open notebooks'],
    },
  },
  '0.6.0': {
    behaviour: {
      reviewsPolicy: [true, 'the policy is chosen again when the site gains GPUs or stops renting'],
      sharesWhileRenting: [true, 'a site that rents machines shares its GPUs too'],
      sendsOptionsToHosts: [true, "hosts that join use the gateway's options and defaults"],
    },
    replaced: {
      askForRoom: [0, 'a failed GPU allocation is tried again after idle notebooks have given way'],
      verifyIdleMs: [60_000, 'an idle kernel is verified after half an hour, not after a minute'],
      lagReplicas: [1, 'large state is replicated late, so a lost host can lose the last cells'],
      gpuSyncMb: [64, 'GPU state is saved by the same rule as other state'],
      slowSaveMs: [0, 'after short cells, a slow save waits for an idle minute'],
      usesAllGpus: [0, 'a host that joins lends all its GPUs, without gpusPerHost'],
      rentsForStandbys: [1, 'no machine is rented only for standbys, and minHosts defaults to 1'],
      jobsShareGpus: [0, 'terminals, and jobs without --gpus, share a GPU like cells'],
    },
  },
  '0.7.0': {
    replaced: {
      outageWaitMs: [0, 'a running cell waits ten minutes for a silent host'],
      patienceShare: [
        0.05,
        'a host that is cut off pauses every cell at once, so an interrupt frees it',
      ],
    },
  },
} as const satisfies Record<string, Changes>;

export type DefaultsRelease = keyof typeof CHANGES;
/** The releases that changed a default, oldest first. */
export const DEFAULTS_RELEASES = Object.keys(CHANGES) as DefaultsRelease[];
export const NEWEST_RELEASE = DEFAULTS_RELEASES.at(-1)!;

function valuesOf<Value>(
  tables: (Record<string, Row<Value>> | undefined)[],
): Record<string, Value> {
  const rows = tables.flatMap((table) => Object.entries(table ?? {}));
  return Object.fromEntries(rows.map(([name, [value]]) => [name, value]));
}

/** What a site gets that was created by this release, or has adopted its defaults. */
export function siteDefaults(release: DefaultsRelease): SiteDefaults {
  const all = Object.values<Changes>(CHANGES);
  const count = DEFAULTS_RELEASES.indexOf(release) + 1;
  const adopted = all.slice(0, count);
  // If several later releases have changed an option, the earliest of them records this release's
  // value. Reverse the list so that the earliest release wins.
  const later = all.slice(count).reverse();
  const overrides = valuesOf(later.map(({ replaced }) => replaced));
  const changed = adopted.flatMap(({ replaced = {} }) => Object.keys(replaced));
  return {
    ...FIRST,
    ...valuesOf<unknown>(adopted.map(({ behaviour }) => behaviour)),
    overrides,
    limits: Object.fromEntries(
      changed.map((name) => [name, overrides[name] ?? LIVE_OPTIONS[name]!.default]),
    ),
  };
}

export const NEWEST_DEFAULTS = siteDefaults(NEWEST_RELEASE);

/** Every row of the table, oldest first, with the value that its release introduced. */
export const DEFAULT_ROWS = DEFAULTS_RELEASES.flatMap((release) => {
  const { behaviour, replaced }: Changes = CHANGES[release];
  const { limits } = siteDefaults(release);
  return Object.entries({ ...behaviour, ...replaced }).map(([name, [value, effect]]) => ({
    release,
    name,
    value: limits[name] ?? value,
    before: name in limits ? value : undefined,
    effect,
  }));
});
