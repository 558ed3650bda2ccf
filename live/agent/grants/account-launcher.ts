import { randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { chmod, readdir } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { NbosError } from '../../../core/errors.ts';
import { withTimeout } from '../../../util/async/with-timeout.ts';
import { forkSiblingModule } from '../../protocol/grants/child-as-account.ts';
import {
  type UnixAccount,
  VARIABLE_NAME_PATTERN,
} from '../../protocol/grants/kernel-rights-and-secrets.ts';
import {
  ContainerStateFolder,
  chownToAgent,
  chownToContainerUser,
} from '../container/container-state-folder.ts';
import { kernelWritableFolder } from '../kernel/connection/connection-file.ts';
import {
  buildKernelLaunch,
  type HostLaunchSettings,
} from '../kernel/environment/build-kernel-launch.ts';
import { inheritedEnvironment, type PackageEnvironment } from '../kernel/environment/env-vars.ts';
import { readEtcEnvironment, withEtcEnvironment } from '../kernel/environment/etc-environment.ts';
import type { ensurePackageEnvironment } from '../kernel/environment/package-environment.ts';
import type { KernelLauncher, StartProcessOptions } from '../kernel/launcher.ts';
import { createLocalLauncher } from '../kernel/local/local-launcher.ts';
import { LocalKernelProcess, type ProcessExchangeFiles } from '../kernel/local/os-process.ts';
import type { UserCgroups } from '../kernel/users/user-cgroups.ts';
import type { CreatePackageEnvRequest } from './make-packages.ts';

const SETPRIV = ['/usr/bin/setpriv', '/bin/setpriv'];
const BASH = '/bin/bash';
const PACKAGES_MS = 45_000;
/** Environment variables of the agent that refer to root's own resources. */
const OF_ROOT = /^(XDG_|TMPDIR$|IPYTHONDIR$|JUPYTER_DATA_DIR$|MPLCONFIGDIR$|DISPLAY$)/;
/**
 * The process inherits its socket and state directories as file descriptors, so their parent
 * directories can stay closed to all accounts.
 */
const [SOCKETS, STATE] = ['/proc/self/fd/3', '/proc/self/fd/4'];
/**
 * A Bash script that closes all file descriptors above 4, so that the kernel's account does not
 * inherit them. LevelDB opens the Raft log without O_CLOEXEC, and neither Node nor dash can close a
 * child's descriptors above 9.
 */
const CLOSE_OTHERS = [
  `for each in /proc/self/fd/*; do each=\${each##*/}; ((each > 4)) && exec {each}>&-; done`,
  'exec "$@"',
].join('; ');

/**
 * Starts kernels for an agent that runs as root. Each kernel runs as the Unix account that the
 * gateway names for it, or as root if the site has no accounts. Saved variables are exchanged
 * through the host directory `data`.
 */
export function createAccountLauncher(
  host: HostLaunchSettings,
  data: string,
  userGroups?: UserCgroups,
): KernelLauncher {
  const plain = createLocalLauncher(host);
  const places = new Map<string, Promise<PackageEnvironment | undefined>>();
  const packagesAs = (account: UnixAccount): typeof ensurePackageEnvironment => {
    return (...args) => {
      const key = JSON.stringify([account, args[0], args[1]]);
      const place = places.get(key) ?? makePackages({ account, args });
      places.set(key, place);
      place.then(
        (found) => found ?? places.delete(key),
        () => places.delete(key),
      );
      return place;
    };
  };
  return {
    ...plain,
    userGroups,
    launch: async (options) => {
      const account = options.rights?.account;
      if (account === undefined) return plain.launch(options);
      const machine = await readEtcEnvironment();
      const all = withEtcEnvironment(host.outer, host.named ?? [], machine);
      const named = [...(host.named ?? []), ...Object.keys(machine)];
      const outer = variablesOf(account, { ...host, outer: all, named });
      // Start Python in /, because it imports from its working directory, which other users may be
      // able to write. The Python helper changes to the real directory later.
      const cwd = options.language === 'python' ? '/' : options.cwd;
      const launch = await buildKernelLaunch(
        { ...host, outer, named, userSite: undefined },
        { ...options, cwd },
        packagesAs(account),
      );
      return { ...launch, group: userGroups?.of(options.userId) };
    },
    socketsOf: ({ account }) => account && SOCKETS,
    isolates: ({ account }) => account !== undefined,
    start: (options) => {
      const account = options.rights?.account;
      return account === undefined ? plain.start(options) : startAs(account, options, data);
    },
  };
}

function variablesOf(account: UnixAccount, { outer, workspace, named = [] }: HostLaunchSettings) {
  const { name, home, folder } = account;
  const isKept = ([each]: [string, unknown]) => named.includes(each) || !OF_ROOT.test(each);
  const HOME = home || (folder === '' ? '/nonexistent' : join(workspace, folder));
  const kept = Object.fromEntries(Object.entries(outer).filter(isKept));
  return { ...kept, HOME, USER: name, LOGNAME: name };
}

async function makePackages({
  account,
  args,
}: CreatePackageEnvRequest): Promise<PackageEnvironment | undefined> {
  const [program, user, outer] = args;
  const child = forkSiblingModule(import.meta.url, 'make-packages', [
    'ignore',
    'ignore',
    'ignore',
    'ipc',
  ]);
  const answer = new Promise<{ place?: PackageEnvironment; failure?: string }>((resolve) => {
    child.once('message', resolve);
    child.on('error', ({ message }) => resolve({ failure: message }));
    child.once('disconnect', () => setImmediate(resolve, { failure: 'its process has ended' }));
  });
  child.send({ account, args: [program, user, inheritedEnvironment(outer)] });
  const { place, failure } = await withTimeout(answer, PACKAGES_MS, () => ({
    failure: 'no answer',
  }));
  child.kill('SIGKILL');
  if (failure === undefined) return place;
  throw new NbosError('file-unwritable', `packages of ${account.name}: ${failure}`);
}

async function startAs(account: UnixAccount, options: StartProcessOptions, data: string) {
  const command = commandOf(account, options);
  const sockets = kernelWritableFolder(options.directory);
  for (const name of await readdir(sockets))
    await chownToContainerUser(join(sockets, name), account);
  await chownToContainerUser(sockets, account);
  const home = join(data, 'spool', randomBytes(6).toString('hex'));
  const share = await ContainerStateFolder.make(home, account, STATE);
  const files: ProcessExchangeFiles = {
    inherited: [sockets, home],
    asItsUser: (argv) => commandOf(account, { ...options, argv, cwd: '/' }).argv,
    answers: () => chownToAgent(sockets),
    give: (name, text) => share.give(name, text),
    cache: async () => '',
    folders: async (blobs) => share.folders(blobs),
    remove: () => share.remove(),
  };
  try {
    await chmod(dirname(home), 0o700);
    await chmod(home, 0o711);
    return await LocalKernelProcess.start({ ...options, ...command, cwd: '/' }, files);
  } catch (error) {
    await share.remove();
    throw error;
  }
}

/**
 * Builds the command that runs a kernel as a Unix account. It uses `setpriv`, because Node cannot
 * set a child's supplementary groups. `setpriv` starts as root, so the kernel's environment must
 * not affect it: variables are passed as NBOS_n, and a shell of the account renames them.
 */
function commandOf(
  { uid, gid, groups }: UnixAccount,
  { argv, env, cwd, reached }: StartProcessOptions,
) {
  const names = Object.keys(env);
  const odd = names.find((name) => !VARIABLE_NAME_PATTERN.test(name));
  if (odd !== undefined)
    throw new NbosError('kernel-failed', `the kernelspec's variable "${odd}" has no usable name`);
  const script = [
    'unset SHLVL',
    ...names.map((name, at) => `export ${name}="$NBOS_${at}"; unset NBOS_${at}`),
    'cd "$1" 2>/dev/null || cd "$2" 2>/dev/null; shift 2; exec "$@"',
  ];
  const ids = [
    `--reuid=${uid}`,
    `--regid=${gid}`,
    `--groups=${[...new Set([gid, ...groups])].join(',')}`,
  ];
  const limited = ['--inh-caps=-all', '--no-new-privs'];
  const shell = ['/bin/sh', '-c', script.join('; '), 'sh', cwd, reached[0] || '/'];
  const closing = [BASH, '--norc', '-c', CLOSE_OTHERS, 'bash'];
  return {
    argv: [...closing, findSetpriv(), ...ids, ...limited, '--', ...shell, ...argv],
    env: Object.fromEntries(names.map((name, at) => [`NBOS_${at}`, env[name]!])),
  };
}

/**
 * Returns the path of the `setpriv` program, and checks that Bash is installed too.
 * @throws NbosError kernel-failed
 */
export function findSetpriv(): string {
  const path = SETPRIV.find(existsSync);
  if (path !== undefined && existsSync(BASH)) return path;
  throw new NbosError(
    'kernel-failed',
    `this host has no ${path === undefined ? 'setpriv' : BASH}, which starts kernels as their accounts`,
    'Install util-linux and bash, or run kernels in containers.',
  );
}
