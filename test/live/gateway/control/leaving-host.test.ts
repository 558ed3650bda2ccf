import * as assert from 'uvu/assert';
import { virtualSuite } from '../../../support/virtual-time.ts';
import {
  Client,
  controlPlaneOver,
  create,
  type Kit,
  pause,
  startKit,
  stopKit,
  until,
} from './control-plane-kit.ts';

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

test('a new gateway keeps the running cell of a host that is already stopping', async () => {
  kit = startKit({ hosts: 3 });
  const { agents } = kit;
  const id = await create(kit);
  const before = kit.controlPlane.table.get(id)!;
  new Client('s').attach(kit.controlPlane, id).run('hang');
  await until(() => before.running !== undefined, 'it runs');
  const { host } = before.members.get(before.running!.executor)!;
  kit.controlPlane.close();
  await pause(20);
  const controlPlane = controlPlaneOver(agents, { hosts: 3 });
  kit.controlPlane = controlPlane;
  const beat = (): void =>
    controlPlane.notice(host, { t: 'agent-beat', at: 0, positions: [], leaves: true }, []);
  agents.connect(controlPlane, [host]);
  await until(() => controlPlane.hosts.isUp(host), 'it is the first host to return');
  beat();
  agents.connect(
    controlPlane,
    agents.hosts.filter((each) => each !== host),
  );
  await controlPlane.recovery.done;
  beat();
  await pause(1_000);
  const { state } = controlPlane.loop.core.state.hosts[controlPlane.hosts.get(host)!.number] ?? {};
  assert.is(state, 'draining');
  assert.ok([...controlPlane.table.get(id)!.members.values()].some((each) => each.host === host));
});

test.run();
