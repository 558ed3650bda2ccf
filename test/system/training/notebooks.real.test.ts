// time-limit: 900 s
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { PROJECT_ROOT, testWithPart } from '../../support/skip.ts';
import { compare, missingTraining } from './run-compare.ts';

testWithPart(
  test,
  missingTraining,
  'training is bit-identical across kernel moves, with only the expected pins and notes',
  async () => {
    const files = ['training/cases', 'notebooks/training'].flatMap((folder) =>
      readdirSync(join(PROJECT_ROOT, 'test/system', folder)).map((file) => join(folder, file)),
    );
    assert.equal((await compare(files)).sort(), [
      'jax-flax-optax: 4 cells, 0 raise, 3 moves, pins or notes on none',
      'jax-settings-and-classes: 5 cells, 0 raise, 4 moves, pins or notes on none',
      'lightning-fit: 5 cells, 0 raise, 4 moves, pins or notes on none',
      'python-and-libraries: 13 cells, 0 raise, 12 moves, pins or notes on a new process would not repeat part.printer.Printer.set_global_settings() part.printer.Printer.set_global_settings()',
      'torch-everyday: 6 cells, 0 raise, 5 moves, pins or notes on loader',
      'torch-hooks-and-graphs: 15 cells, 0 raise, 11 moves, pins or notes on loss hidden y',
      'torch-operators-and-contexts: 7 cells, 0 raise, 4 moves, pins or notes on open contexts of torch operators of torch.library',
      'torch-rare-state: 2 cells, 0 raise, 1 moves, pins or notes on hogwild',
      'torch-settings: 3 cells, 0 raise, 2 moves, pins or notes on none',
      'transformers-tuning: 5 cells, 0 raise, 4 moves, pins or notes on none',
      'types: 4 cells, 0 raise, 3 moves, pins or notes on none',
    ]);
  },
);

test.run();
