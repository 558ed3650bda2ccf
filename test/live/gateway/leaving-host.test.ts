import * as assert from 'uvu/assert';
import { virtualSuite } from '../../virtual-time.ts';
import { create, type Kit, startKit, stopKit, until } from './control-plane-kit.ts';

const test = virtualSuite();
let kit: Kit;
test.after.each(() => stopKit(kit));

test('a host that is to end hears whether its replicas are on their way to others', async () => {
  kit = startKit({ hosts: 4 });
  const { controlPlane, agents } = kit;
  const kernel = controlPlane.table.get(await create(kit))!;
  const members = () => [...kernel.members.values()];
  await until(() => members().length === 3 && members().every(({ ready }) => ready), 'three');
  const { host } = members()[0]!;
  const isMoved = (): boolean => controlPlane.drains.isMovedFrom(controlPlane.hosts.get(host)!);
  assert.not(isMoved());
  // The next host takes long to load the kernel.
  agents.startMs = 300;
  controlPlane.notice(host, { t: 'agent-beat', at: 0, positions: [], leaves: true }, []);
  await until(isMoved, 'the replica is on its way');
  await until(() => !isMoved(), 'it has arrived');
  await until(() => members().every((member) => member.host !== host), 'the old one has left');
});

test.run();
