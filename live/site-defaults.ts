// What a new site gets, by release. A site keeps the defaults of the release that created it until
// its operator adopts newer ones, so the rows of a published release never change.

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
  /** values that replace the built-in defaults of the options in `LIVE_OPTIONS` */
  readonly limits: Readonly<Record<string, number>>;
}

/** A new default, and what it does in an operator's words. */
type Row<Value> = readonly [value: Value, effect: string];

interface Changes {
  readonly behaviour?: { readonly [Name in keyof Behaviour]?: Row<Behaviour[Name]> };
  readonly limits?: Readonly<Record<string, Row<number>>>;
}

/** From this value of `gpuSyncMb`, only the time that saving takes puts GPU state off. */
export const NO_GPU_SYNC_LIMIT_MB = 1_000_000;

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
    limits: {
      hibernateGraphAfterMin: [0.001, 'autograd graphs do not delay hibernation'],
    },
  },
  '0.5.0': {
    behaviour: {
      sharesGpus: [true, 'cells share a GPU while their memory fits'],
    },
    limits: {
      keepAwakeDays: [3, 'kernels on fixed hosts hibernate for memory, not after an idle hour'],
      saveWithCellMs: [500, 'large state is saved in pauses, so a crash can lose the last cells'],
      keptTerminals: [0, "a terminal's output is deleted when it closes"],
      gpuQuotaCountsKernels: [0, 'the GPU quota limits running cells, not open notebooks'],
    },
  },
  '0.6.0': {
    behaviour: {
      reviewsPolicy: [true, 'the policy is chosen again when the site gains GPUs or stops renting'],
      sharesWhileRenting: [true, 'a site that rents machines shares its GPUs too'],
      sendsOptionsToHosts: [true, "hosts that join use the gateway's options and defaults"],
    },
    limits: {
      askForRoom: [1, 'a failed GPU allocation is tried again after idle notebooks have given way'],
      verifyIdleMs: [
        1_800_000,
        'an idle kernel is verified after half an hour, not after a minute',
      ],
      lagReplicas: [5, 'large state is replicated late, so a lost host can lose the last cells'],
      gpuSyncMb: [NO_GPU_SYNC_LIMIT_MB, 'GPU state is saved by the same rule as other state'],
      slowSaveMs: [5_000, 'after short cells, a slow save waits for an idle minute'],
      usesAllGpus: [1, 'a host that joins lends all its GPUs, without gpusPerHost'],
      rentsForStandbys: [0, 'no machine is rented only for standbys, and minHosts defaults to 1'],
      jobsShareGpus: [1, 'terminals, and jobs without --gpus, share a GPU like cells'],
    },
  },
  '0.7.0': {
    limits: {
      outageWaitMs: [600_000, 'a running cell waits ten minutes for a silent host'],
      patienceShare: [
        0,
        'a host that is cut off pauses every cell at once, so an interrupt frees it',
      ],
    },
  },
} as const satisfies Record<string, Changes>;

export type DefaultsRelease = keyof typeof CHANGES;
/** The releases that changed a default, oldest first. */
export const DEFAULTS_RELEASES = Object.keys(CHANGES) as DefaultsRelease[];
export const NEWEST_RELEASE = DEFAULTS_RELEASES.at(-1)!;

function changesUpTo(release: DefaultsRelease): Changes[] {
  return Object.values(CHANGES).slice(0, DEFAULTS_RELEASES.indexOf(release) + 1);
}

function valuesOf<Value>(
  tables: (Record<string, Row<Value>> | undefined)[],
): Record<string, Value> {
  const rows = tables.flatMap((table) => Object.entries(table ?? {}));
  return Object.fromEntries(rows.map(([name, [value]]) => [name, value]));
}

/** What a site gets that was created by this release, or has adopted its defaults. */
export function siteDefaults(release: DefaultsRelease): SiteDefaults {
  const changes = changesUpTo(release);
  return {
    ...FIRST,
    ...valuesOf<unknown>(changes.map(({ behaviour }) => behaviour)),
    limits: valuesOf(changes.map(({ limits }) => limits)),
  };
}

export const NEWEST_DEFAULTS = siteDefaults(NEWEST_RELEASE);

/** Every row of the table, oldest first. */
export const DEFAULT_ROWS = Object.entries<Changes>(CHANGES).flatMap(([release, changes]) =>
  Object.entries({ ...changes.behaviour, ...changes.limits }).map(([name, [value, effect]]) => ({
    release,
    name,
    value,
    effect,
  })),
);
