import { execFile, execFileSync } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, realpathSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { BOOTSTRAP_BASE_IMAGE } from '../../../live/launch/image/bootstrap-base-image.ts';
import { buildDriver, missingMachine } from '../../gpu/pretend-machine.ts';
import {
  copyImage,
  missingEngines,
  type TestEngine,
  type TestEngines,
} from '../../live/agent/container/engines.ts';
import { PROJECT_ROOT } from '../../support/skip.ts';

const HERE = join(PROJECT_ROOT, 'test/system/deploy');
const CACHE = join(PROJECT_ROOT, '.cache');
const CERTIFICATES = '/etc/ssl/certs/ca-certificates.crt';
const POLL_MS = 1_000;
const MAX_WAIT_MS = 180_000;
const GPU_MB = 4_096;

const hasCompose = existsSync(join(CACHE, 'compose/complete'));
export const MISSING =
  missingEngines ||
  missingMachine ||
  (hasCompose ? '' : '.cache/compose is not there (.ci/install compose)');

const TRUST = 'COPY ca.pem /\nENV NODE_EXTRA_CA_CERTS=/ca.pem PIP_CERT=/ca.pem';
const INSTALL = 'RUN apt-get update -q && apt-get install -qy --no-install-recommends';
/** Stand-ins for the images of Docker Hub that the shipped files name, with the real programs. */
const BASES = {
  'debian:bookworm-slim': `FROM ${BOOTSTRAP_BASE_IMAGE}\n${TRUST}`,
  'python:3.15-slim-bookworm': `FROM notebookos/kernel:2\nUSER 0\n${TRUST}`,
  'node:26-bookworm-slim': `FROM debian:bookworm-slim
    ${INSTALL} libatomic1
    COPY node /usr/local/bin/
    COPY npm /opt/npm
    RUN ln -s /opt/npm/bin/npm-cli.js /usr/local/bin/npm`,
  'redis:7.4-bookworm': `FROM debian:bookworm-slim\n${INSTALL} redis-server`,
  'prom/prometheus:v3.15.1': `FROM debian:bookworm-slim
    COPY prometheus /bin/
    RUN install -d -o nobody /prometheus
    USER nobody
    ENTRYPOINT ["prometheus"]`,
};

/** Waits until the text matches, and returns the match. A command that fails is run again. */
export async function untilSays(read: () => Promise<string>, wanted: RegExp): Promise<string> {
  for (const end = performance.now() + MAX_WAIT_MS; ; await sleep(POLL_MS)) {
    let said: string;
    try {
      said = await read();
      const found = wanted.exec(said);
      if (found) return found[0];
    } catch (error) {
      said = String(error);
    }
    if (performance.now() > end) throw new Error(`expected ${wanted}, found: ${said}`);
  }
}

/** Machines on which an operator types the manual's commands, in a fresh clone. */
export class Machines {
  readonly #engines: TestEngines;
  readonly clone: string;
  /** /srv of all machines */
  readonly srv: string;

  constructor(engines: TestEngines) {
    const { folder } = engines;
    this.#engines = engines;
    this.clone = join(folder, 'clone');
    this.srv = join(folder, 'srv');
    mkdirSync(this.clone);
    const copy = 'git ls-files -zco --exclude-standard | tar -c --null -T - | tar -xC "$0"';
    execFileSync('sh', ['-c', copy, this.clone], { cwd: PROJECT_ROOT });
    mkdirSync(join(folder, 'docker'));
    symlinkSync(join(CACHE, 'compose/plugins'), join(folder, 'docker/cli-plugins'));
  }

  /** Runs a shell command on a machine, and returns its output. `words` are its "$@". */
  async run(machine: TestEngine, command: string, ...words: string[]): Promise<string> {
    const env = {
      PATH: process.env['PATH'],
      HOME: this.#engines.folder,
      DOCKER_CONFIG: join(this.#engines.folder, 'docker'),
      DOCKER_HOST: machine.engine,
    };
    const [program, ...rest] = [...machine.prefix, 'bash', '-ec', command, 'bash', ...words];
    const running = promisify(execFile)(program!, rest, {
      cwd: this.clone,
      env,
      maxBuffer: 2 ** 26,
    });
    running.child.stdin?.end();
    const { stdout } = await running.catch((error) => {
      throw new Error(`${error.message}\n${error.stdout.slice(-4_000)}`);
    });
    return stdout.trim();
  }

  /**
   * Runs build commands, and gives every machine the images and the build cache. Machines reach no
   * package registry, so the engine builds outside its network namespace, without a bridge.
   */
  async build(commands: string): Promise<string> {
    const [builder, ...others] = this.#engines.all as [TestEngine, ...TestEngine[]];
    builder.takeImage();
    await builder.start({ prefix: [] });
    const context = join(this.#engines.folder, 'bases');
    const npm = realpathSync(execFileSync('which', ['npm'], { encoding: 'utf8' }).trim());
    cpSync(dirname(dirname(npm)), join(context, 'npm'), { recursive: true });
    cpSync(process.execPath, join(context, 'node'));
    cpSync('/usr/bin/prometheus', join(context, 'prometheus'));
    cpSync(CERTIFICATES, join(context, 'ca.pem'));
    for (const [tag, recipe] of Object.entries(BASES)) {
      writeFileSync(join(context, 'Dockerfile'), recipe);
      await this.run(builder, 'docker build --network host -t "$@"', tag, context);
    }
    const output = await this.run(builder, commands);
    await this.shutDown(builder);
    for (const each of others) copyImage(each.dataRoot, builder.dataRoot);
    return output;
  }

  /** Stops the engine as `systemctl stop docker` does, and then switches the machine off. */
  async shutDown(machine: TestEngine): Promise<void> {
    await machine.stop();
    machine.kill();
  }

  /**
   * Starts a machine with one pretend GPU, whose engine has a bridge and NVIDIA's hook. The hook
   * adds device files but no permission to open them, as after `systemctl daemon-reload`.
   */
  async boot(machine: TestEngine, name: string, { hasRuntime = false } = {}): Promise<void> {
    const { folder } = this.#engines;
    const gpus = join(folder, `${name}-gpus`);
    buildDriver(gpus, { gpus: 1, gpuMb: GPU_MB });
    await machine.start({
      hasFirewall: true,
      prefix: [
        ...machine.prefix,
        ...['unshare', '--mount', '--uts'],
        ...[join(PROJECT_ROOT, 'test/gpu/driver/enter'), gpus, '1'],
        ...[join(HERE, 'boot'), folder, name, new URL(machine.engine).pathname],
      ],
      flags: [
        '--bridge=',
        '--ip-forward=true',
        ...(hasRuntime
          ? [`--add-runtime=nvidia=${join(HERE, 'nvidia-runtime')}`, '--default-runtime=nvidia']
          : []),
      ],
    });
  }
}
