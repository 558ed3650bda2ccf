import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { PROJECT_ROOT, testWithPart } from '../../support/skip.ts';

/** The newest PyTorch among the parts. */
const PYTHON = join(PROJECT_ROOT, '.cache/cuda/bin/python');
const missing = existsSync(PYTHON) ? '' : 'PyTorch from PyPI: run .ci/install cuda';
const PROGRAM = `
import mmap
from nbos_helper.internals import address_of_buffer
from nbos_helper.wire.arrays import make_storage

content = mmap.mmap(-1, 1 << 20)
content[5] = 7
tensor = make_storage(content)
print('mapped' if tensor.data_ptr() == address_of_buffer(content) else 'copied')
print(len(tensor.resize_(2 << 20)) >> 20, tensor[5].item())`;

testWithPart(test, missing, 'a loaded tensor lies on its mapped file, and can still grow', () => {
  const cwd = join(PROJECT_ROOT, 'live/helper');
  const printed = execFileSync(PYTHON, ['-B', '-c', PROGRAM], { cwd, encoding: 'utf8' });
  assert.is(printed, 'mapped\n2 7\n');
});

test.run();
