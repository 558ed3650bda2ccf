import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import * as assert from 'uvu/assert';
import type { KernelStatus, SystemStatus } from '../../../live/protocol/api/admin-types.ts';
import { eventually } from '../../live/protocol/wire/eventually.ts';
import { PROJECT_ROOT } from '../../support/skip.ts';
import type { Person, Server } from './server.ts';

const WAIT_MS = 200_000;
const OUTAGE_MS = 60_000;
/** Stands for NFS. It fails while the first server is off, and leaves a mark for each failure. */
const MOUNT_NFS = `#!/bin/sh
if [ -e /mnt/off ]; then touch /mnt/asked-$(hostname); exit 32; fi
exec mount --bind /mnt/$(basename $2) $2`;

/** An installed site of three servers, and the mishaps of a semester. Only gpu3 has three GPUs. */
export class Department {
  readonly first: Server;
  readonly gpu2: Server;
  readonly gpu3: Server;
  /** Her notebook has `x`, which must outlast everything. */
  readonly ann: Person;

  constructor(first: Server, { gpu2, gpu3 }: Record<'gpu2' | 'gpu3', Server>, ann: Person) {
    this.first = first;
    this.gpu2 = gpu2;
    this.gpu3 = gpu3;
    this.ann = ann;
  }

  async status(): Promise<SystemStatus> {
    return JSON.parse(await this.first.run('nbos status --json'));
  }

  async annsKernel(): Promise<KernelStatus> {
    return (await this.status()).kernels.find(({ path }) => path === 'ann/a.ipynb')!;
  }

  async annWorks(hint = ''): Promise<void> {
    assert.match(await this.first.cell(this.ann, `${hint}\nprint(len(x))`), /^5000000$/m);
  }

  /** Waits until all hosts are up and linked, and Ann's kernel has a replica on each. */
  async isWhole(): Promise<void> {
    await eventually(async () => {
      const { hosts } = await this.status();
      const { replicas } = await this.annsKernel();
      const voters = replicas.filter(({ role }) => role === 'leader' || role === 'follower');
      const isWell = hosts.every((host) => host.up && !host.isSuspect && !host.differences);
      return isWell && voters.length === 3;
    }, WAIT_MS);
  }

  /** The doctor's findings about differences between the hosts. */
  async differences(): Promise<string> {
    const { output } = await this.first.try('nbos doctor --json 2>/dev/null');
    return (JSON.parse(output) as Record<string, string>[])
      .filter(({ check }) => check === 'same hosts')
      .map(({ level, found, todo }) => `${level}: ${found}. ${todo}`)
      .join('\n');
  }

  async closesAPort(): Promise<void> {
    const rule = 'INPUT -p tcp --dport 7401 -j DROP';
    await this.isWhole();
    await this.annWorks('# nbos: gpus=3');
    await this.gpu3.run(`iptables -I ${rule}`);
    await this.first.until('nbos hosts | grep "cannot reach gpu3"');
    await this.annWorks();
    assert.match(await this.differences(), /^problem: .*cannot reach gpu3 at 192.0.2.3:7401.*Open/);
    await this.gpu3.run(`iptables -D ${rule}`);
  }

  async losesItsNetwork(): Promise<void> {
    const { first, gpu3, ann } = this;
    await this.isWhole();
    const training = first.cell(
      ann,
      "# nbos: gpus=3\nimport tiny; tiny.train_until('enough'); print('finished')",
    );
    await first.until('grep ^training ann.a');
    await gpu3.run('ip link set lab down');
    await first.until('grep "gpu3 does not answer" ann.a');
    await sleep(OUTAGE_MS);
    await gpu3.run('ip link set lab up');
    await first.run('touch /home/ann/enough');
    assert.match(await training, /^finished$/m);
  }

  /** All services are killed. The joined ones start first, and find their file server off. */
  async losesPower(): Promise<void> {
    const { first, gpu2, gpu3 } = this;
    const tutorial = readFileSync(
      join(PROJECT_ROOT, 'docs/tutorials/second-gpu-server.md'),
      'utf8',
    );
    const fstab = tutorial.match(/^gpu\.example\.org:\/(home|var).*$/gm)!.join('\n');
    await this.isWhole();
    await eventually(async () => (await this.annsKernel()).saving?.state !== 'lagging', WAIT_MS);
    for (const server of [first, gpu2, gpu3])
      await server.run('systemctl kill --signal=KILL nbos || true; systemctl stop nbos');
    await first.run('touch /mnt/off');
    for (const server of [gpu2, gpu3])
      await server.run(`umount --lazy /home /var/lib/nbos/store
        if mountpoint -q /home; then umount --lazy /home; fi
        echo '${MOUNT_NFS}' >/sbin/mount.nfs; chmod 755 /sbin/mount.nfs
        echo '${fstab}' >/etc/fstab; systemctl daemon-reload; systemctl start --no-block nbos`);
    await first.until('ls /mnt/asked-gpu2 /mnt/asked-gpu3');
    await first.run('rm /mnt/off; systemctl start nbos');
    await first.until('test $(nbos hosts | grep -c " up ") = 3');
    await this.annWorks('# nbos: gpus=3');
  }

  async removesAServer(): Promise<void> {
    const { first, gpu2, gpu3 } = this;
    await this.isWhole();
    assert.match(await first.run('sudo nbos hosts remove gpu3'), /^gpu3 is removed/m);
    await gpu3.run('sudo nbos uninstall');
    assert.not.match(await first.run('nbos hosts'), 'gpu3');
    await this.annWorks();
    assert.match(await first.run('sudo nbos hosts drain gpu2 --wait 5min'), 'can be stopped now');
    await gpu2.run('systemctl stop nbos');
    await this.annWorks();
  }
}
