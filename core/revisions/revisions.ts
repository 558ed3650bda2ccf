import { MEASURED_RULES } from '../allocation/need.ts';
import type { Config } from '../config/options.ts';
import type { Revision, Rules } from '../state/rules.ts';
import type { State } from '../state/state.ts';
import { PEAK_RULES } from './peaks.ts';

/**
 * What the option `schedulerRevision` selects. To learn how today's scheduler works, skip this
 * folder. There will be no revision 5: a fix applies to every revision.
 */

export function revisionOf({ schedulerRevision }: Config): Revision {
  return {
    tracksModels: schedulerRevision >= 2,
    limitsBufferHosts: schedulerRevision >= 2,
    sharesByDefault: schedulerRevision >= 3,
    startsHostsUp: schedulerRevision >= 3,
    sharesDisk: schedulerRevision >= 3,
    measuresMemory: schedulerRevision >= 4,
  };
}

export function rulesOf(config: Config): Rules<State> {
  const revision = revisionOf(config);
  const isMeasured = revision.measuresMemory && config.gpuSharing === 'managed';
  return { revision, memory: isMeasured ? MEASURED_RULES : PEAK_RULES };
}
