// Reads version 1 of cluster.json, which stored the defaults of its release among the operator's
// own values. Version 2 has only the operator's, so that every site gets today's defaults.

import { z } from 'zod';
import { notebookosPolicy } from '../../core/policies/notebookos.ts';
import { isRemovedOption } from '../../util/config/removed-options.ts';

/** The fields of version 1 that tell a choice from a default. */
export const VERSION_1_FIELDS = z.object({
  /** the release whose defaults the site followed; absent before 0.6.0 */
  defaults: z.string().optional(),
  /** the limits and settings that the operator chose; absent before 0.6.0 */
  chosen: z.array(z.string()).default([]),
  /** set by sites with the defaults of 0.4.0 or later */
  refusesOpenNetworks: z.literal(true).optional(),
  takeGpus: z.string().default('always'),
  policy: z.string(),
  isPolicyAuto: z.literal(true).optional(),
  limits: z.record(z.string(), z.number()).default({}),
  site: z.looseObject({ set: z.array(z.string()) }).optional(),
  elastic: z.looseObject({ command: z.string() }).optional(),
});

/** The defaults that releases up to 0.8.0 wrote into `limits`. */
const STORED_DEFAULTS: Readonly<Record<string, number>> = {
  askForRoom: 1,
  gpuQuotaCountsKernels: 0,
  gpuSyncMb: 1_000_000,
  hibernateGraphAfterMin: 0.001,
  jobsShareGpus: 1,
  keepAwakeDays: 3,
  keptTerminals: 0,
  lagReplicas: 5,
  outageWaitMs: 600_000,
  patienceShare: 0,
  rentsForStandbys: 0,
  saveWithCellMs: 500,
  slowSaveMs: 5_000,
  usesAllGpus: 1,
  verifyIdleMs: 1_800_000,
};

/** The fields in which version 2 differs from this file of version 1. */
export function upgradeClusterFileV1(
  stored: z.infer<typeof VERSION_1_FIELDS>,
  now: number,
): object {
  const { chosen, policy, site } = stored;
  const takeGpusDefault = stored.refusesOpenNetworks ? 'auto' : 'always';
  const isTakeGpusChosen = chosen.includes('takeGpus') || stored.takeGpus !== takeGpusDefault;
  const isPolicyChosen =
    chosen.includes('policy') || (!stored.isPolicyAuto && policy !== notebookosPolicy.name);
  const set = site?.set.filter((word) => !isRemovedOption(word.split('=')[0]!));
  return {
    limits: chosenLimits(stored),
    takeGpus: isTakeGpusChosen ? stored.takeGpus : 'auto',
    ...(isPolicyChosen && { isPolicyChosen }),
    ...(site && { site: { ...site, set } }),
    ...(stored.elastic?.command && stored.defaults === undefined && { areAllHostsRented: true }),
    // Without a stored value, the site had the default of its release, which kept 200 terminals.
    ...(stored.limits['keptTerminals'] !== 0 && { terminalsKeptBefore: now }),
  };
}

function chosenLimits({ limits, chosen }: z.infer<typeof VERSION_1_FIELDS>): object {
  const isChosen = ([name, value]: [string, number]): boolean =>
    chosen.includes(name) || value !== STORED_DEFAULTS[name];
  // The default of keepAwakeDays would override the operator's hibernateAfterMin.
  const timer = 'hibernateAfterMin' in limits && { keepAwakeDays: limits['keepAwakeDays'] ?? 0 };
  return { ...Object.fromEntries(Object.entries(limits).filter(isChosen)), ...timer };
}
