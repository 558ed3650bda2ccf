import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { buildMessage, newHeader } from '../../../../live/protocol/jupyter/headers.ts';
import {
  CellOutputCollector,
  type NotebookOutput,
} from '../../../../live/protocol/jupyter/output-collector.ts';
import { TerminalTextBuffer } from '../../../../live/protocol/jupyter/terminal-text.ts';

type Step = readonly [type: string, content: object];

const print = (text: string, name = 'stdout'): Step => ['stream', { name, text }];
const display = (text: string, id?: string, type = 'display_data'): Step => [
  type,
  {
    data: { 'text/plain': text },
    metadata: {},
    ...(id === undefined ? {} : { transient: { display_id: id } }),
  },
];

function folded(...steps: readonly Step[]): NotebookOutput[] {
  const outputs = new CellOutputCollector();
  for (const [type, content] of steps)
    outputs.add(buildMessage({ header: newHeader(type, 'k'), content }));
  return outputs.outputs();
}

/** Outputs as short texts: streams by name, displays by their text. */
function brief(outputs: readonly NotebookOutput[]): string[] {
  return outputs.map((output) => {
    if (output.output_type === 'stream') return `${output.name}: ${output.text}`;
    if (output.output_type === 'error') return `error: ${output.ename}`;
    return `${output.output_type}: ${output.data['text/plain']}`;
  });
}

test('streams join while nothing comes between them', () => {
  const steps = [print('a'), print('b\n'), print('e', 'stderr'), print('c'), display('d')];
  assert.equal(brief(folded(...steps, print('f'))), [
    'stdout: ab\n',
    'stderr: e',
    'stdout: c',
    'display_data: d',
    'stdout: f',
  ]);
});

test('what an Output widget takes is not shown in the cell as well', () => {
  const widget = (id: string, state: object): Step => [
    'comm_msg',
    { data: { method: 'update', state }, comm_id: id },
  ];
  const steps = [
    print('before\n'),
    widget('a', { msg_id: 'request' }),
    print('in a\n'),
    widget('b', { msg_id: 'request' }),
    ['clear_output', { wait: false }] as const,
    widget('b', { msg_id: '' }),
    widget('c', { value: 3 }),
    display('in a too'),
    widget('a', { msg_id: '' }),
    print('after\n'),
  ];
  assert.equal(brief(folded(...steps)), ['stdout: before\nafter\n']);
});

test('a progress bar of a thousand steps is one line', () => {
  const steps = Array.from({ length: 1000 }, (_, i) => print(`\r${i}/1000`, 'stderr'));
  assert.equal(brief(folded(...steps, print('\rdone     \n', 'stderr'), print('x', 'stderr'))), [
    'stderr: done     \nx',
  ]);
});

test('text is written over as on a terminal', () => {
  const shown = (...pieces: string[]): string => {
    const text = new TerminalTextBuffer();
    for (const piece of pieces) text.write(piece);
    return text.toString();
  };
  assert.is(shown('abc\rX'), 'Xbc');
  assert.is(shown('abc\r', 'XYZ4'), 'XYZ4');
  assert.is(shown('abc\r\ndef'), 'abc\ndef');
  assert.is(shown('abc\b\bX'), 'aXc');
  assert.is(shown('\b\bab'), 'ab');
  assert.is(shown('one\n', 'two\r'), 'one\ntwo');
});

test('clear_output clears at once, or with wait only when the next output arrives', () => {
  const wait: Step = ['clear_output', { wait: true }];
  assert.equal(brief(folded(print('a'), ['clear_output', { wait: false }])), []);
  assert.equal(brief(folded(print('a'), wait)), ['stdout: a']);
  assert.equal(brief(folded(print('a'), wait, print('b'))), ['stdout: b']);
  assert.equal(brief(folded(print('a'), wait, display('c'), display('d'))), [
    'display_data: c',
    'display_data: d',
  ]);
});

test('update_display_data updates all displays with its id, and creates none', () => {
  const update = display('new', 'p', 'update_display_data');
  const steps = [display('old', 'p'), display('other', 'q'), display('old', 'p')];
  assert.equal(brief(folded(...steps, update, display('x', 'z', 'update_display_data'))), [
    'display_data: new',
    'display_data: other',
    'display_data: new',
  ]);
});

test('results and errors become nbformat outputs, and other messages are ignored', () => {
  const result = { data: { 'text/plain': '1' }, metadata: {}, execution_count: 4 };
  const error = { ename: 'E', evalue: 'v', traceback: ['t'] };
  assert.equal(
    folded(['status', {}], ['execute_result', result], ['error', error], ['comm_msg', {}]),
    [
      { output_type: 'execute_result', ...result },
      { output_type: 'error', ...error },
    ],
  );
});

test('outputs beyond the size limit are dropped, with a note that counts them', () => {
  const large = 'x'.repeat(20 * 1024 * 1024);
  const outputs = folded(display(large), display(large), print('end'));
  assert.is(outputs.length, 3);
  assert.match(brief(outputs)[2]!, /1 later outputs/);
});

test('nested progress bars keep one line each, also in a copy', () => {
  const inner = (step: number) => ['\n', `\rbatch ${step}`, '\u001b[A'];
  const outputs = new CellOutputCollector();
  for (const text of ['log\n', '\repoch 0', ...[1, 2].flatMap(inner)])
    outputs.addOutput('stream', { name: 'stderr', text });
  const copy = outputs.copy();
  for (const text of ['\repoch 1', ...inner(3)]) copy.addOutput('stream', { name: 'stderr', text });
  assert.equal(brief(outputs.outputs()), ['stderr: log\nepoch 0\nbatch 2']);
  assert.equal(brief(copy.outputs()), ['stderr: log\nepoch 1\nbatch 3']);
});

test("outputsForFile drops notes by their kind, and keeps a user's text that reads like one", () => {
  const folded = new CellOutputCollector();
  const own = { name: 'stderr', text: 'NotebookOS: 15\n' };
  const table = { data: { 'text/plain': 'NotebookOS  15\nplain sharing  29' }, metadata: {} };
  folded.addOutput('stream', own);
  folded.addOutput('stream', { name: 'stderr', text: 'in any words\n' }, 'gpu');
  folded.addOutput('display_data', table);
  folded.addOutput('display_data', { data: { 'text/plain': 'in any words' } }, 'waiting');
  for (const each of [folded, folded.copy()])
    assert.equal(each.outputsForFile(), [
      { output_type: 'stream', ...own },
      { output_type: 'display_data', ...table },
    ]);
});

test.run();
