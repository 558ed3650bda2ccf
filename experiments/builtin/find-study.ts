import { existsSync } from 'node:fs';
import { resolve } from 'node:path';
import { NbosError } from '../../core/errors.ts';
import { didYouMeanHint } from '../../util/text/suggest.ts';
import { readExperiment } from '../matrix/matrix.ts';
import { type Study, studyOf } from '../report/study.ts';
import { faultStudy } from './fault-study.ts';
import { frontierStudy } from './frontier-study.ts';
import { modelSizeStudy } from './model-size-study.ts';
import { paperStudy } from './paper-study.ts';
import { scaleStudy } from './scale-study.ts';
import { scenarioStudy } from './scenario-study.ts';
import { sensitivityStudy } from './sensitivity-study.ts';
import { sharingStudy } from './sharing-study.ts';
import type { StudyOptions } from './study-workloads.ts';
import { winnerMapStudy } from './winner-map-study.ts';

/** The experiments that come with the program, by name. */
export const STUDIES: Readonly<Record<string, (options: StudyOptions) => Study>> = {
  paper: paperStudy,
  sensitivity: sensitivityStudy,
  scale: scaleStudy,
  faults: faultStudy,
  models: modelSizeStudy,
  frontier: frontierStudy,
  scenarios: scenarioStudy,
  map: winnerMapStudy,
  sharing: sharingStudy,
};

/**
 * Finds a study by name or by the path of an experiment file. Throws `experiment-invalid` if it is
 * neither, `usage` for options that a file does not accept, and the errors of `readExperiment`.
 */
export function findStudy(nameOrFile: string, options: StudyOptions = {}): Study {
  if (options.scenario !== undefined && nameOrFile !== 'frontier')
    throw new NbosError(
      'usage',
      `${nameOrFile}: --scenario belongs to the experiment frontier`,
      'Leave it out. An experiment file takes "scenario" as a field.',
    );
  const make = Object.hasOwn(STUDIES, nameOrFile) ? STUDIES[nameOrFile] : undefined;
  if (make !== undefined) {
    const { trace } = options;
    if (trace !== undefined && !existsSync(trace))
      throw new NbosError('file-not-found', `${trace}: no such trace`, 'Check the path.');
    return make({ ...options, ...(trace === undefined ? {} : { trace: resolve(trace) }) });
  }
  if (!/[./\\]/.test(nameOrFile) && !existsSync(nameOrFile))
    throw new NbosError(
      'experiment-invalid',
      `no experiment is named "${nameOrFile}"`,
      didYouMeanHint(nameOrFile, Object.keys(STUDIES), 'Name one of them, or a JSON file.'),
    );
  if (options.trace !== undefined || options.seeds !== undefined)
    throw new NbosError(
      'usage',
      `${nameOrFile}: --trace and --seeds belong to the experiments ${Object.keys(STUDIES).join(', ')}`,
      'Write them into the file instead.',
    );
  return studyOf(readExperiment(nameOrFile), nameOrFile);
}
