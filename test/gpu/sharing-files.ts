import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { PROJECT_ROOT } from '../support/skip.ts';

export const GATE_FILE = 'gpu/new-site.gpu';

/** The other GPU test files in two groups, which CI runs in different slices. */
export const SHARING_FILES = [
  'sharing',
  'shared-turns',
  'two-shared',
  'between-cells',
  'days',
  'without-parking',
  'room',
  'trial',
].map((name) => `gpu/${name}.gpu`);

/** It fills a GPU with real tensors, and so runs on a small one. */
export const TUTORIAL_FILE = 'gpu/tutorial.gpu';

/** Its tensors are real too. */
export const REPLAY_FILE = 'gpu/replay.gpu';

/** It needs the part gpu-libraries. */
export const FRAMEWORKS_FILE = 'gpu/frameworks.gpu';

/** It needs the part libraries-3.14. */
export const TENSORFLOW_FILE = 'gpu/tensorflow.gpu';

const OWN_RUNS = [GATE_FILE, TUTORIAL_FILE, REPLAY_FILE, FRAMEWORKS_FILE, TENSORFLOW_FILE];

export const OTHER_FILES = readdirSync(join(PROJECT_ROOT, 'test'), { recursive: true })
  .map(String)
  .filter((path) => path.endsWith('.gpu.test.ts'))
  .map((path) => path.replace('.test.ts', ''))
  .filter((name) => ![...OWN_RUNS, ...SHARING_FILES].includes(name));
