import type { PartialConfig } from '../../core/config/options.ts';
import { NbosError } from '../../core/errors.ts';
import { ZERO_OVERHEAD_OPTIONS } from '../../sim/chance/zero-overhead.ts';
import { mergeOptions } from '../../sim/run-config.ts';
import { SCENARIOS, type ScenarioName } from '../../sim/scenarios.ts';
import { parseScriptConfig } from '../../util/config/library-call-options.ts';
import { didYouMeanHint } from '../../util/text/suggest.ts';

/** The options of a run, as a script gives them. They combine as the command's flags do. */
export interface ScriptRunOptions {
  /** like `--scenario` */
  readonly scenario?: ScenarioName | undefined;
  /** like `--ideal`: nothing takes time but cells and waiting for GPUs */
  readonly ideal?: boolean | undefined;
  /** options that override those two, and the policy's defaults */
  readonly config?: PartialConfig | undefined;
}

/** @throws NbosError config-bad-value, config-unknown-key */
export function configOfScript(where: string, given: ScriptRunOptions): PartialConfig {
  const { scenario = 'paper', ideal, config } = given;
  if (!Object.hasOwn(SCENARIOS, scenario))
    throw new NbosError(
      'config-bad-value',
      `${where}: there is no scenario "${scenario}"`,
      didYouMeanHint(String(scenario), Object.keys(SCENARIOS)),
    );
  const own = parseScriptConfig(where, config);
  return mergeOptions(SCENARIOS[scenario], ideal ? ZERO_OVERHEAD_OPTIONS : {}, own);
}
