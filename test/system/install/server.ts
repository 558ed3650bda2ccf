import { type ChildProcess, execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  realpathSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { networkInterfaces, tmpdir } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import * as assert from 'uvu/assert';
import { shellQuote } from '../../../core/config/shell-quote.ts';
import { buildDriver, CUDA, type MachineShape, missingMachine } from '../../gpu/pretend-machine.ts';
import { copyImage } from '../../live/agent/container/engines.ts';
import { PROJECT_ROOT } from '../../support/skip.ts';
import { type Ended, runProgram } from '../clients/python.ts';

const HOOK = 'nvidia-container-runtime-hook';
const LIMIT_MS = 800_000;
const PATH = '/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin';
/** Where systemd keeps track of processes, with cgroups of version 1 and 2. */
const HIERARCHIES = ['systemd', 'unified', '.']
  .map((name) => join('/sys/fs/cgroup', name))
  .filter((path) => existsSync(join(path, 'cgroup.procs')));

/** The controllers of cgroup version 1 that the service uses, and those that Docker adds. */
const CONTROLLERS = ['memory', 'cpu', 'cpuacct'];
const DOCKER_CONTROLLERS = ['devices', 'freezer', 'pids', 'blkio', 'cpuset'];

/** This process's cgroup with that controller, if the machine has it in version 1. */
function ownCgroup(controller: string): string[] {
  const listed = readFileSync('/proc/self/cgroup', 'utf8');
  const own = new RegExp(`^\\d+:${controller}:(.*)$`, 'm').exec(listed)?.[1];
  return own === undefined ? [] : [join('/sys/fs/cgroup', controller, own)];
}

/** While this file exists, nvidia-smi fails as between a driver update and the reboot. */
export const DRIVER_MISMATCH = '/etc/driver-mismatch';

/** Stands for NFS: gives servers with the same `mounted` directory one /home and one store. */
export const SHARE_FILES = `mkdir -p /mnt/{home,store} /var/lib/nbos/store
  mount --bind /mnt/home /home; mount --bind /mnt/store /var/lib/nbos/store`;

export const missingServer =
  missingMachine ||
  (existsSync(join(CUDA, '../lab')) ? '' : 'run .ci/install lab') ||
  (spawnSync('systemd-nspawn', ['--version']).error
    ? 'there is no systemd-nspawn (Debian: systemd-container)'
    : '');

interface ServerShape extends MachineShape {
  gpus: number;
  /** Leaves /opt/lab for the test to make. */
  lacksPython?: boolean;
  /** Has no C compiler, like a minimal server. */
  lacksCompiler?: boolean;
  /** A directory of this machine, which the server gets as /mnt. */
  mounted?: string;
  /** The host name; by default `gpu`. */
  name?: string;
  /** Runs a Docker engine with the default image and the hook for pretend GPUs. */
  hasDocker?: boolean;
  /** The data root of another engine, whose images this one gets in place of the default image. */
  images?: string;
}

/** Somebody with a browser, as a line of `nbos users add --json`. */
export interface Person {
  name: string;
  link: string;
}

/**
 * A GPU server as its administrator finds it: a real systemd, the pretend driver, `nbos` on the
 * path, and PyTorch in /opt/lab. Its name is gpu.example.org, and its only network is a loopback,
 * so it already has the JupyterLab that `nbos install` would download.
 */
export class Server {
  readonly #folder = mkdtempSync(join(tmpdir(), 'nbos-server-'));
  readonly #driver = mkdtempSync(join(tmpdir(), 'nbos-cards-'));
  readonly #engine = mkdtempSync(join(tmpdir(), 'nbos-docker-'));
  #cgroups: string[] = [];
  readonly #variables = [
    `LD_LIBRARY_PATH=${this.#driver}/lib`,
    `PYTHONPATH=${this.#driver}/python`,
  ];
  #container: ChildProcess | undefined;
  #console = '';

  static async use(shape: ServerShape, body: (server: Server) => Promise<void>) {
    const server = new Server();
    try {
      await server.#boot(shape);
      await body(server);
    } catch (error) {
      const journal = await server.try('journalctl -n 40').catch(() => undefined);
      console.log(server.#console, journal?.output);
      throw error;
    } finally {
      await server.#halt();
    }
  }

  async #boot(shape: ServerShape): Promise<void> {
    buildDriver(this.#driver, shape);
    const controllers = [...CONTROLLERS, ...(shape.hasDocker ? DOCKER_CONTROLLERS : [])];
    const parents = [...HIERARCHIES, ...controllers.flatMap(ownCgroup)];
    this.#cgroups = parents.map((path) => join(path, basename(this.#folder)));
    const cuda = realpathSync(CUDA);
    const nvidiaSmi = `#!/bin/sh
      [ -e ${DRIVER_MISMATCH} ] || exec ${this.#driver}/bin/nvidia-smi "$@"
      echo 'Failed to initialize NVML: Driver/library version mismatch'; exit 18`;
    const setup = `
      for card in $(seq 0 ${shape.gpus - 1}); do mknod -m 666 /dev/nvidia$card c 195 $card; done
      echo ${shellQuote(nvidiaSmi)} >/usr/local/bin/nvidia-smi
      printf '#!/bin/sh\\nexec /opt/node /opt/notebookos/dist/cli/main.js "$@"' >/usr/local/bin/nbos
      mkdir -p /opt/nbos && ln -s ${realpathSync(join(CUDA, '../lab'))} /opt/nbos/jupyterlab
      printf '#!/bin/sh\\nexec env "$@"' >/usr/local/bin/sudo
      printf '#!/bin/sh\\nexec ${this.#driver}/bin/${HOOK}' >/usr/local/bin/${HOOK}
      chmod 755 /usr/local/bin/{nbos,nvidia-smi,sudo,${HOOK}}
      # The server's cgroup namespace shows only the cgroups that this test has made.
      for each in /sys/fs/cgroup/{${controllers}}; do
        if mountpoint -q $each; then mount -o remount,bind,rw $each; fi
      done
      ${shape.lacksCompiler ? 'rm -f /usr/{,local/}bin/{cc,c++,*gcc*,*g++*,clang*}' : ''}
      echo '127.0.0.1 localhost gpu gpu.example.org' >/etc/hosts
      echo 'DefaultEnvironment=${this.#variables.join(' ')}' >>/etc/systemd/system.conf`;
    const shown = [
      `${PROJECT_ROOT}:/opt/notebookos`,
      `${process.execPath}:/opt/node`,
      ...(shape.lacksPython ? [] : [`${cuda}:/opt/lab`]),
      dirname(cuda),
    ];
    const binds = [`--bind=${this.#driver}`, ...shown.map((each) => `--bind-ro=${each}`)];
    if (shape.mounted) binds.push(`--bind=${shape.mounted}:/mnt`);
    if (shape.name) binds.push(`--hostname=${shape.name}`);
    if (shape.hasDocker) {
      copyImage(this.#engine, shape.images);
      binds.push(
        `--bind=${this.#engine}:/var/lib/docker`,
        '--capability=all',
        '--system-call-filter=@keyring bpf',
      );
    }
    for (const path of this.#cgroups) {
      mkdirSync(path);
      // A new cpuset is empty, and takes no process.
      for (const name of path.includes('/cpuset/') ? ['cpuset.cpus', 'cpuset.mems'] : [])
        writeFileSync(join(path, name), readFileSync(join(path, '..', name)));
    }
    const enter = this.#cgroups.map((path) => `echo $$ >${path}/cgroup.procs`).join('\n');
    const boot = [join(PROJECT_ROOT, 'test/system/install/boot'), this.#folder, setup, ...binds];
    this.#container = spawn('sh', ['-ec', `${enter}\nexec unshare --mount "$@"`, '-', ...boot]);
    for (const stream of [this.#container.stdout!, this.#container.stderr!])
      stream.on('data', (text) => (this.#console += text));
    await this.until('systemctl is-active multi-user.target');
    if (shape.hasDocker) await this.run('systemctl start docker');
  }

  /** The pid of the server's systemd, once it runs. Any other pid could lead to this machine. */
  #init(): string | undefined {
    const { pid, exitCode } = this.#container!;
    assert.is(exitCode, null, 'the container has ended');
    return (
      spawnSync('pgrep', ['-x', '-P', String(pid), 'systemd'], {
        encoding: 'utf8',
      }).stdout.trim() || undefined
    );
  }

  /** Runs a shell script on the server, in the user's home. */
  async try(script: string, user = 'root'): Promise<Ended> {
    const init = this.#init();
    if (init === undefined) return { status: 1, output: 'systemd has not started' };
    const home = user === 'root' ? '/root' : `/home/${user}`;
    return runProgram(
      'nsenter',
      [
        ...[
          '--all',
          '--target',
          init,
          'setpriv',
          `--reuid=${user}`,
          `--regid=${user}`,
          '--init-groups',
        ],
        ...['env', '-i', `--chdir=${home}`, `HOME=${home}`, `PATH=${PATH}`, ...this.#variables],
        ...['bash', '-ec', `exec 2>&1\n${script}`],
      ],
      {},
      LIMIT_MS,
    );
  }

  /** The same for a script that must succeed. Returns what it printed. */
  async run(script: string, user = 'root'): Promise<string> {
    const { status, output } = await this.try(script, user);
    assert.is(status, 0, `${script}\n${output}`);
    return output;
  }

  /** Runs `nbos users add`, which also creates missing accounts. */
  async addPeople(words: string): Promise<Person[]> {
    return JSON.parse(await this.run(`nbos users add ${words} --create-accounts --json --quiet`));
  }

  /** Runs a cell in a notebook, which stays open. /root/NAME.NOTEBOOK shows the output so far. */
  cell({ name, link }: Person, code: string, notebook = 'a'): Promise<string> {
    const words = [...link.split('/?token='), `${name}/${notebook}.ipynb`, code].map(shellQuote);
    const client = '/opt/nbos/jupyterlab/bin/python /opt/notebookos/test/system/install/cell.py';
    const ran = this.run(`set -o pipefail; ${client} ${words.join(' ')} | tee ${name}.${notebook}`);
    // A test may await this later. An unhandled rejection would end it without halting the server.
    ran.catch(() => undefined);
    return ran;
  }

  /** The body of the gateway's answer to a person's request, such as `GET /api/contents`. */
  ask({ link }: Person, request: string): Promise<string> {
    const [method, path] = request.split(' ');
    return this.run(`curl -sSk -X ${method} '${link.replace('/?', `${path}?`)}'`);
  }

  /** Puts other servers on one network with this one, which is gpu.example.org for them. */
  async connect(...others: Server[]): Promise<void> {
    await this.run(`ip link add lab type bridge
      ip address add 192.0.2.1/24 dev lab; ip link set lab up
      # Docker's firewall drops what other bridges forward.
      if [ -e /run/docker.sock ]; then iptables -I FORWARD -i lab -o lab -j ACCEPT; fi`);
    for (const [at, other] of others.entries()) {
      const cable = `link add lab${at} master lab up type veth peer name lab netns ${other.#init()}`;
      execFileSync(this.inNetwork('ip'), cable.split(' '));
      await other.run(`ip address add 192.0.2.${at + 2}/24 dev lab; ip link set lab up
        printf "127.0.0.1 localhost $HOSTNAME\\n192.0.2.1 gpu.example.org\\n" >/etc/hosts`);
    }
  }

  /** Writes a script that runs this machine's `program` in the server's network. */
  inNetwork(program: string): string {
    const path = join(this.#driver, basename(program));
    const text = `#!/bin/sh\nexec nsenter --net --target ${this.#init()} ${program} "$@"`;
    writeFileSync(path, text, { mode: 0o755 });
    return path;
  }

  /** Like `inNetwork`, but links the network of a test with `// own-network` to the server. */
  onLaptop(program: string): string {
    const path = join(this.#driver, `laptop-${basename(program)}`);
    const links = Object.keys(networkInterfaces()).filter(
      (name) => !['lo', 'server'].includes(name),
    );
    assert.equal(links, [], 'the test has no network of its own');
    const there = `nsenter --net --target ${this.#init()}`;
    writeFileSync(`${path}.hosts`, '127.0.0.1 localhost\n192.0.2.1 gpu.example.org\n');
    const script = `mount --bind ${path}.hosts /etc/hosts
      ip link delete server 2>/dev/null || true
      ip link add server type veth peer name laptop netns ${this.#init()}
      ${there} sh -ec 'ip address add 192.0.2.1/24 dev laptop; ip link set laptop up'
      ip address add 192.0.2.2/24 dev server
      ip link set server addrgenmode none
      ip link set server up
      ip link set lo up
      exec ${program} "$@"`;
    writeFileSync(path, `#!/bin/sh\nexec unshare --mount sh -ec ${shellQuote(script)} - "$@"`, {
      mode: 0o755,
    });
    return path;
  }

  async until(script: string): Promise<void> {
    for (const end = Date.now() + LIMIT_MS / 4; Date.now() < end; await sleep(250))
      if ((await this.try(script)).status === 0) return;
    await this.run(script);
  }

  async #halt(): Promise<void> {
    if (this.#container?.exitCode === null) {
      const init = this.#init();
      if (init === undefined) this.#container.kill('SIGKILL');
      else process.kill(Number(init), 'SIGKILL');
      // The process of a paused container cannot die, and would keep the server from ending.
      const thaw = ['-name', 'freezer.state', '-exec', 'sh', '-c', 'echo THAWED >$0', '{}', ';'];
      const thawing = setInterval(() => spawnSync('find', [...this.#cgroups, ...thaw]), 250);
      await once(this.#container, 'exit').finally(() => clearInterval(thawing));
    }
    for (const path of this.#cgroups.filter(existsSync))
      execFileSync('find', [path, '-depth', '-type', 'd', '-delete']);
    for (const folder of [this.#folder, this.#driver, this.#engine])
      rmSync(folder, { recursive: true });
  }
}
