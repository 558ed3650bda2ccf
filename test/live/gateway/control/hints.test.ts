import { test } from 'uvu';
import * as assert from 'uvu/assert';
import {
  parseSchedulingHints,
  type SchedulingHints,
} from '../../../../live/gateway/control/kernels/scheduling-hints.ts';

const READ: [string, Omit<SchedulingHints, 'notes'>][] = [
  ['x = 1', {}],
  ['# nbos: gpus=0\nx', { gpus: 0 }],
  ['\n  #nbos: gpus = 2\r\nx', { gpus: 2 }],
  ['# a title\n\n# nbos: gpus=0.5\nx', { gpus: 0.5 }],
  ['# nbos: gpus=0\n%%capture\nx', { gpus: 0 }],
  ['%%time\n# nbos: gpus=0\nx', { gpus: 0 }],
  ['%%bash\n# nbos: gpus=2\nls', { gpus: 2 }],
  ['# nbos: background\nx', { background: true }],
  ['# nbos: gpus=2 background\nx', { gpus: 2, background: true }],
  ['# nbos: background, gpus=1/4  # at night\nx', { gpus: 0.25, background: true }],
  ['%%gpus 2 background\nx', { gpus: 2, background: true }],
  ['%%gpus background\nx', { background: true }],
  ['%%time\n%%gpus 0\nx', { gpus: 0 }],
  ['%gpus 2', { notebookGpus: 2, isOnlyMagic: true }],
  ['import nbos; nbos.status()', { gpus: 0 }],
  ['nbos.output(-2)  # again\nprint(nbos.status()["host"])', { gpus: 0 }],
  ['%%gpus 1\nnbos.status()', { gpus: 1 }],
  ['nbos.status(); train()', {}],
  ['nbos.output(train())', {}],
  ['# how many?\n%gpus', { isOnlyMagic: true }],
  ['import os\n%gpus default  # as before', { notebookGpus: 'default', notebookGpuType: '' }],
  ['%gpus 2 A100 80GB\nx', { notebookGpus: 2, notebookGpuType: 'A100 80GB' }],
  ['%gpus any\nx', { notebookGpuType: '' }],
  ['%%gpus A100, 40 GB\nx', { gpuType: 'A100 40GB' }],
  ['%%gpus 40GB\nx', { gpuType: '40GB' }],
  ['# nbos: gpus=1 type=4090\nx', { gpus: 1, gpuType: '4090' }],
  ['text = """\n%gpus 2\n# nbos: gpus=4\n"""\n%gpus .5', { notebookGpus: 0.5 }],
  ['%%writefile notes.txt\n%gpus 2\n# nbos: gpu', {}],
  ['# nbos.save() is slow\n# nbos is a module\nprint("# nbos: gpus=0")', {}],
];

test('hints are read above and below cell magics, and nothing else is taken for one', () => {
  for (const [code, wanted] of READ)
    assert.equal(parseSchedulingHints(code), { ...wanted, notes: [] }, code);
});

const NAMED: [string, string][] = [
  ['# nbos: gpu=0\nx', '"gpu=0" in "# nbos: gpu=0" is ignored. Did you mean "# nbos: gpus=0"?'],
  ['# nbos gpus=0\nx', '"# nbos gpus=0" is ignored. Did you mean "# nbos: gpus=0"?'],
  ['# NBOS: GPUS=2\nx', 'Did you mean "# nbos: gpus=2"?'],
  ['# nbos: gpus 2\nx', 'Did you mean "# nbos: gpus=2"?'],
  ['# nbos: gpus=two\nx', 'Did you mean "# nbos: gpus=N"?'],
  ['# nbos: backgrund\nx', 'Did you mean "# nbos: background"?'],
  ['x = 1\n# nbos: gpus=0', 'on a line of its own, above'],
  ['x = 1  # nbos: gpus=0', 'on a line of its own, above'],
  ['%%gpu 2\nx', 'Did you mean "%%gpus 2"?'],
  ['%gpus=2', 'Did you mean "%gpus 2"?'],
];

test('a hint that is nearly right is named, and has no effect', () => {
  for (const [code, wanted] of NAMED) {
    const { notes, ...rest } = parseSchedulingHints(code);
    assert.equal([rest, notes.length], [{}, 1], code);
    assert.match(notes[0]!, wanted);
  }
  const { gpus, notes } = parseSchedulingHints('%%gpus 1.5\nx');
  assert.is(gpus, 2);
  assert.match(notes[0]!, 'rounded up to 2');
  assert.is(parseSchedulingHints('# nbos: no\n'.repeat(1000)).notes.length, 3);
});

test('a magic that cannot be read refuses its cell', () => {
  const codes = ['%gpus {n}', '%gpus -1', '%gpus 1/0', '%gpus 1 2', '%gpus 1 background'];
  for (const code of [...codes, 'if x:\n  %gpus 2', '%%gpus\nx', '%%gpus all\nx', 'x\n%%gpus 1']) {
    const { refusal, notebookGpus } = parseSchedulingHints(code);
    assert.match(refusal ?? '', /^"%%?gpus/, code);
    assert.is(notebookGpus, undefined);
  }
});

test.run();
