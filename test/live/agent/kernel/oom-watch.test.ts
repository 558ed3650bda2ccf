import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { OomKillDetector } from '../../../../live/agent/kernel/process-tree/oom-watch.ts';
import { adviceForExitText, diagnoseExit } from '../../../../live/protocol/exit-diagnosis.ts';

const root = mkdtempSync(join(tmpdir(), 'nbos-oom-'));
test.after(() => rmSync(root, { recursive: true }));

function put(path: string, text: string): void {
  mkdirSync(dirname(join(root, path)), { recursive: true });
  writeFileSync(join(root, path), `${text}\n`);
}

for (const version of [1, 2]) {
  const count = (hostKills: number, kills: number, hits: number): void => {
    put('proc/vmstat', `pgfault 9\noom_kill ${hostKills}`);
    if (version === 2) put('sys/fs/cgroup/job/memory.events', `oom ${hits}\noom_kill ${kills}`);
    else {
      put('sys/fs/cgroup/memory/job/a/memory.oom_control', `oom_kill_disable 0\noom_kill ${kills}`);
      put('sys/fs/cgroup/memory/job/memory.failcnt', `${hits}`);
    }
  };

  test(`cgroup v${version}: memory is blamed only for a recent kill here, with its limit`, () => {
    put('proc/7/cgroup', version === 1 ? '4:memory:/job/a\n0::/' : '0::/job/a');
    const limit = version === 1 ? 'memory/job/memory.limit_in_bytes' : 'job/memory.max';
    put(`sys/fs/cgroup/${limit}`, `${100 * 2 ** 20}`);
    count(3, 3, 3);
    const watch = new OomKillDetector(7, root);
    count(4, 3, 3);
    assert.is(watch.limitHit(), undefined, 'a kill in another cgroup');
    count(5, 4, 4);
    watch.sample();
    const { cause } = diagnoseExit({ code: 137, outOfMemory: watch.limitHit()! });
    assert.match(cause, /out of memory.*100 MB, cgroup \/job\)/);
    assert.match(adviceForExitText(cause)!, /agent's service/);
    watch.sample();
    assert.is(watch.limitHit(), undefined, 'an old kill');
    count(6, 5, 4);
    assert.is(watch.limitHit()?.of, 'host');
  });
}

test.run();
