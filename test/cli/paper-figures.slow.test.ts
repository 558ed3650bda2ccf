import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { describeViewedRun } from '../../cli/simulate/view/run-description.ts';
import { inFolder, refuses, TIRESIAS, works } from './nbos.ts';

test('compare --name labels all figures, which export as PDFs and agree on the saving', () =>
  inFolder((dir) => {
    writeFileSync(join(dir, 'jobs.csv'), TIRESIAS);
    const compare = ['compare', '--trace', 'jobs.csv', '--policies', 'reservation,notebookos'];
    const named = [...compare, '--out', 'out', '--replace', '--json', '--name'];
    const { policies } = JSON.parse(works([...named, 'notebookos=Ours'], dir));
    works(['report', 'out', '--pdf', '--width', '2in'], dir);
    const figures = join(dir, 'out/figures');
    for (const name of readdirSync(figures).filter((each) => each.endsWith('.svg'))) {
      const drawn = readFileSync(join(figures, name), 'utf8').replace(/<desc>.*<\/desc>/s, '');
      assert.match(drawn, '>Ours<', name);
      assert.not.match(drawn, 'notebookos', name);
      const pdf = readFileSync(join(figures, name.replace('.svg', '.pdf')), 'latin1');
      assert.match(pdf, /^%PDF.*\/MediaBox \[0 0 144 /s, name);
    }
    refuses([...named, 'notebook=Ours'], /no figure shows "notebook"/, dir);
    refuses(['report', 'out', '--pdf', '--width', '3'], /--width: expected a length/, dir);

    const run = readdirSync(join(dir, 'out/runs')).find((name) => name.startsWith('notebookos'))!;
    const { value } = policies[1].measures.find(
      ({ name }: { name: string }) => name === 'saved_gpu_hours',
    );
    const { saved } = describeViewedRun(join(dir, 'out/runs', run));
    assert.is(saved?.against, 'reservation');
    assert.ok(Math.abs(saved!.gpuHours - value.mean) < 1e-3);
  }));

test.run();
