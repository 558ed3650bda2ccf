import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import {
  parseEnvFlags,
  parseMemoryFlag,
  parseNotebookParameters,
} from '../../cli/live/jobs/flags.ts';
import { shortenCommands } from '../../cli/live/jobs/job-tables.ts';
import { tailJobOutputs } from '../../cli/live/jobs/remote-job.ts';

test('shortenCommands keeps the words in which long commands differ', () => {
  const long = '--config configs/resnet50_imagenet_baseline.yaml';
  const grid = ['1 1', '1 2', '2 1', '2 2', '3 1', '3 2'].map((each) => each.split(' '));
  const commands = grid.map(
    ([lr, seed]) => `python train.py --lr ${lr} ${long} --seed ${seed} -n 2`,
  );
  assert.equal(shortenCommands([...commands, 'python train.py --help']), [
    ...grid.map(([lr, seed]) => `python train.py --lr ${lr} … --seed ${seed} …`),
    'python train.py --help',
  ]);
  const path = 'x'.repeat(200);
  const others = [
    `run ${path}/1/${path}`,
    `run ${path}/2/${path}`,
    `sh ${long} ${long}`,
    `sh ${long} -v ${long}`,
  ];
  assert.is(new Set(shortenCommands(others)).size, others.length);
});

test('notebook parameters keep their types, and flags override --parameters-file', () => {
  const folder = mkdtempSync(join(tmpdir(), 'nbos-sweep-'));
  const file = join(folder, 'p.json');
  writeFileSync(file, '{"a": 1.0, "b": [true, {"c,": null}], "d": 1}');
  const parameter = ['d', '007', 'e', 'None', 'f', 'it"s'];
  const found = parseNotebookParameters({ parameter, 'parameters-file': file });
  rmSync(folder, { recursive: true });
  assert.equal(found, { a: '1.0', b: '[True,{"c,":None}]', d: '7', e: 'None', f: '"it\\"s"' });
});

test('--memory needs a unit, and --env without a value needs an existing variable', () => {
  assert.is(parseMemoryFlag({ memory: '1.5GiB' }), 1536);
  assert.throws(() => parseMemoryFlag({ memory: '16' }), /such as 500M/);
  assert.equal(parseEnvFlags({ env: ['PATH', 'A='] }), { PATH: process.env['PATH'], A: '' });
  assert.throws(() => parseEnvFlags({ env: 'NOT_SET_ANYWHERE' }), /no such variable/);
});

test('tailJobOutputs returns the last lines across output chunks', () => {
  const outputs = ['a\nb', 'c\nd\n', ''].map((text) => ({
    stream: 'stdout' as const,
    data: btoa(text),
  }));
  const tail = (count: number) =>
    tailJobOutputs(outputs, count)
      ?.map(({ data }) => atob(data))
      .join('');
  assert.equal([0, 1, 2, 3].map(tail), ['', 'd\n', 'bc\nd\n', undefined]);
});

test.run();
