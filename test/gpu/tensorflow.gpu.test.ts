// time-limit: 600 s
// TensorFlow beside a neighbour. pretend-libraries.real runs this file.
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { assertFreedFromTraceback } from './freed-arrays.ts';
import { Lab } from './lab.ts';
import { IS_PRETEND, onPretend } from './one-host.ts';

const test = suite('TensorFlow');
const TENSORFLOW = `import tensorflow as tf
def put(mb):
    with tf.device('GPU:0'): return tf.raw_ops.Empty(shape=[mb << 18], dtype=tf.float32)`;
let lab: Lab;

if (IS_PRETEND) {
  test.before(async () => {
    lab = await Lab.up(1, ['timeSliceMs=2s']);
  });
  test.after.each(() => lab.clear());
  test.after(() => lab.stop());
}

onPretend(test, 'TensorFlow starts beside a training, and later gets the whole GPU', async () => {
  const ann = await lab.notebook(5_000);
  const stop = await lab.train(ann);
  const bob = await lab.notebook();
  const empty = (mb: number): string =>
    `with tf.device('GPU:0'): print(tf.raw_ops.Empty(shape=[${mb} << 18], dtype=tf.float32).device)`;
  assert.match(await bob.printed(`import tensorflow as tf\n${empty(10)}`), /device:GPU:0$/m);
  await stop();
  assert.match(await bob.printed(empty(4_000)), /device:GPU:0$/m);
  await lab.untilState(ann, 'parked');
});

onPretend(test, 'TensorFlow arrays held by a traceback are freed for a neighbour', () =>
  assertFreedFromTraceback(lab, TENSORFLOW, 'EagerTensor'),
);

test.run();
