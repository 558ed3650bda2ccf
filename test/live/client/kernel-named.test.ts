import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { findKernelByName } from '../../../live/client/admin-client.ts';
import { kernelStatus } from './fake-gateway.ts';

const KERNELS = [
  kernelStatus('aaaa-1', { path: 'a/train.ipynb' }),
  kernelStatus('aaaa-2', { path: 'b/train.ipynb' }),
  kernelStatus('bbbb-3', { path: 'train.ipynb' }),
  kernelStatus('cccc-4', { path: '/home/ann/eval.ipynb' }),
  kernelStatus('dddd-5'),
];

test('a kernel is named by its id, its notebook, or the end of either path', () => {
  const expected = {
    'aaaa-1': 'aaaa-1',
    b: 'bbbb-3',
    'a/train.ipynb': 'aaaa-1',
    './b/train.ipynb': 'aaaa-2',
    'train.ipynb': 'bbbb-3',
    'eval.ipynb': 'cccc-4',
    'ann/eval.ipynb': 'cccc-4',
  };
  for (const [word, id] of Object.entries(expected))
    assert.is(findKernelByName(KERNELS, word).id, id);
  const [first] = KERNELS;
  assert.is(findKernelByName([first!, KERNELS[4]!], '/work/a/train.ipynb'), first);
});

test('several kernels that fit are listed with their notebooks, and parts of names do not fit', () => {
  const refusal = (word: string) => {
    try {
      return findKernelByName(KERNELS, word).id;
    } catch (error) {
      const { message, hint } = error as Error & { hint: string };
      return `${message}. ${hint}`;
    }
  };
  const both = 'Name one of aaaa-1 a/train.ipynb, aaaa-2 b/train.ipynb.';
  assert.is(refusal('aaaa'), `"aaaa" fits 2 kernels. ${both}`);
  assert.is(refusal('rain.ipynb'), 'no kernel is named "rain.ipynb". nbos kernels lists them.');
});

test.run();
