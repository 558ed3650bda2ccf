import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { CellOutputCollector } from '../../../live/protocol/jupyter/output-collector.ts';

const MIB = 1024 * 1024;

test('one update of many displays does not become gigabytes', () => {
  const folded = new CellOutputCollector();
  const transient = { display_id: 'same' };
  for (let at = 0; at < 1_000; at++)
    folded.addOutput('display_data', { data: { 'text/plain': '' }, transient });
  for (const large of ['x'.repeat(MIB), { deep: ['x'.repeat(MIB)] }])
    folded.addOutput('update_display_data', { data: { 'text/plain': large }, transient });
  const outputs = folded.outputs();
  assert.ok(JSON.stringify(outputs).length < 40 * MIB);
  assert.match(JSON.stringify(outputs.at(-1)), /too large to be kept/);
  folded.update({ data: { 'text/plain': 'small' }, transient });
  assert.equal(
    outputs.length - 1,
    folded.outputs().filter((each) => 'data' in each && each.data['text/plain'] === 'small').length,
  );
});

test('many updates of many displays take no time to speak of', () => {
  const folded = new CellOutputCollector();
  const say = (type: string, text: string): void =>
    folded.addOutput(type, { data: { 'text/plain': text }, transient: { display_id: 'same' } });
  // Changing each display for each update would take ten billion steps.
  for (const type of ['display_data', 'update_display_data'])
    for (let at = 0; at < 100_000; at++) say(type, `${at}`);
  say('display_data', 'later');
  const texts = folded.outputs().map((each) => 'data' in each && each.data['text/plain']);
  assert.equal([...new Set(texts)], ['99999', 'later']);
});

test('a long line that is written over and over takes no time to speak of', () => {
  const folded = new CellOutputCollector();
  const say = (text: string): void => folded.addOutput('stream', { name: 'stdout', text });
  const [line, over] = [8 * MIB, MIB];
  say('x'.repeat(line));
  // Copying the line each time would move terabytes: the test would run out of its time.
  say('\rab\b'.repeat(over));
  assert.equal(folded.outputs(), [
    { output_type: 'stream', name: 'stdout', text: `ab${'x'.repeat(line - 2)}` },
  ]);
});

test.run();
