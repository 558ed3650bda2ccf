// time-limit: 600 s
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type Notebook, OneHost, onPretend, PID } from './one-host.ts';

const test = suite('undo beside a model on a GPU');
const AS_EXEC = { nbos: { guest: true } };
const HASHING =
  "nbos.save.__globals__['write_record'].__globals__['TRACKER'].hashers.begin.__globals__";
/** Counts the bytes that the kernel hashes. */
const COUNTING = `exec('''
hashed, begin = [0], Digest.__init__
def counting(self, view, *others):
    hashed[0] += view.nbytes
    begin(self, view, *others)
Digest.__init__ = counting''', ${HASHING})`;
const MODEL = `import nbos, torch
model = torch.nn.Module()
model.base = torch.nn.Parameter(torch.full([300 << 20], 7, dtype=torch.uint8).cuda(), False)
model.adapter = torch.nn.Parameter(torch.zeros(8).cuda(), False)`;
const SHOWN = 'print(model.base[-1:].cpu().item(), model.adapter[:1].cpu().item())';

function withModel(name: string, body: (ann: Notebook) => Promise<void>): void {
  onPretend(test, name, async () => {
    const host = await OneHost.up([], 1, []);
    try {
      const ann = await host.notebook();
      await ann.printed(`${MODEL}\nnbos.save()`);
      await body(ann);
    } finally {
      await host.stop();
    }
  });
}

withModel('a cell that ends with nbos.save() is saved, so the next can be undone', async (ann) => {
  await ann.printed('model.base[-1:].copy_(torch.zeros(1, dtype=torch.uint8));');
  assert.match(await ann.printed('%undo'), 'Restored: model');
  assert.match(await ann.printed(SHOWN), /^7 0\.0$/m);
});

withModel(
  'frozen weights are not hashed again, but a write through .data is saved',
  async (ann) => {
    const run = (code: string) => ann.printed(code, AS_EXEC);
    await run(COUNTING);
    await run('model.adapter.copy_(torch.ones(8));');
    assert.is(await run(`print(${HASHING}['hashed'][0] >> 20)`), '0');
    // As PEFT's merge_adapter() does, this leaves the tensor's _version as it is.
    await run('model.base.data[-1:].copy_(torch.ones(1, dtype=torch.uint8));');
    await run('model.base.data[-1:].copy_(torch.full([1], 7, dtype=torch.uint8));');
    await run('%undo --force');
    assert.match(await run(SHOWN), /^1 1\.0$/m);
  },
);

withModel('%restore of a list keeps the process, and of a model keeps the list', async (ann) => {
  const run = (code: string) => ann.printed(code, AS_EXEC);
  const pid = await run(`losses = [3]; ${PID}`);
  await run('model.adapter.copy_(torch.ones(8)); losses.clear()');
  assert.match(await run('%restore losses from 2'), 'losses is as it was');
  assert.is(await run(`losses.append(2); ${PID}`), pid);
  assert.match(await run(SHOWN), /^7 1\.0$/m);
  assert.match(await run('%restore model from 1'), 'model is as it was');
  assert.match(await run(`${SHOWN}; print(losses)`), /^7 0\.0\n\[3, 2\]$/m);
});

test.run();
