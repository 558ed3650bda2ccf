import * as assert from 'uvu/assert';
import { gpuUseOf } from '../../../../core/state/session.ts';
import { virtualSuite } from '../../../support/virtual-time.ts';
import { Client, create, startKit, stopKit, USER } from './control-plane-kit.ts';

const test = virtualSuite();

test('only its owner can fork a kernel, and not even an admin', async () => {
  const kit = startKit();
  try {
    const { controlPlane, agents } = kit;
    const id = await create(kit);
    const client = new Client('s').attach(controlPlane, id);
    await client.reply(client.run('set x'));
    const fork = (user: typeof USER): Promise<string> =>
      controlPlane
        .fork(controlPlane.table.get(id)!, user, { name: 'b.ipynb' })
        .then(({ path }) => path, String);
    for (const admin of [false, true])
      assert.match(await fork({ id: 'bob', admin }), "only a kernel's owner");
    assert.is(agents.groups.size, 1);
    const { sessions } = controlPlane.loop.core.state;
    gpuUseOf(sessions[controlPlane.table.get(id)!.session]!).neededMb = 3_000;
    assert.is(await fork(USER), 'b.ipynb');
    const made = [...controlPlane.table].at(-1)!;
    assert.is(made.cellQueue.count, 1);
    assert.is(sessions[made.session]!.gpuUse?.neededMb, 3_000);
    assert.equal(
      made.notices.take().map(({ kind }) => kind),
      ['forked'],
    );
  } finally {
    stopKit(kit);
  }
});

test.run();
