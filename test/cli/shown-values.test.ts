import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { comparisonText } from '../../cli/text/compare.ts';
import { compare } from '../../experiments/run/compare.ts';
import { formatMeasure } from '../../sim/record/measures.ts';
import { synthesizeDemo } from '../../traces/synthesize/index.ts';

test('formatMeasure formats a value in the unit of its column', () => {
  assert.is(formatMeasure(-6054.4, 'cost'), '-$6,054');
  assert.is(formatMeasure(6054.4, 'revenue'), '$6,054');
  assert.is(formatMeasure(-11.456, 'margin'), '-1,145.6 %');
  assert.is(formatMeasure(90_000, 'delay_p50_ms'), '1 min 30 s');
  assert.is(formatMeasure(1234.56, 'provisioned_gpu_hours'), '1,235');
  assert.is(formatMeasure(59.93, 'provisioned_gpu_hours'), '59.93');
  assert.is(formatMeasure(0.25, 'provisioned_gpu_hours'), '0.250');
  assert.is(formatMeasure(-1e-9, 'provisioned_gpu_hours'), '0');
  for (const tiny of [-0, -1e-5]) assert.is(formatMeasure(tiny, 'saved_share'), '0.0 %');
  assert.is(formatMeasure(-0.1, 'cost'), '$0');
  assert.is(formatMeasure('', 'margin'), '-');
});

test('comparisonText puts the minus sign before $, and gives share differences in points', async () => {
  const trace = synthesizeDemo({ seed: 3, capacityGpus: 40 });
  const text = comparisonText(
    await compare({ trace, policies: ['reservation', 'lcp'], seeds: 3, config: { hosts: 12 } }),
  );
  const differences = text.slice(text.indexOf('difference to reservation'));
  assert.not.match(text, '$-');
  assert.match(differences, /cells that got GPUs immediately\s+-?[\d.]+ points/);
});

test.run();
