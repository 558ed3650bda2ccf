import { constants } from 'node:fs';
import { access, mkdtemp } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { succeeds } from '../../../util/async/succeeds.ts';
import {
  createAccountLauncher,
  createContainerKernelFactory,
  findPython,
  KERNEL_ARGV,
  KernelFactory,
  removeTree,
} from '../../agent/index.ts';
import { containerSettingsOf, ipykernelArgvOf } from '../../gateway/index.ts';
import type { EnvironmentSettings } from '../../protocol/grants/account-and-dataset-settings.ts';
import type { UnixAccount } from '../../protocol/grants/kernel-rights-and-secrets.ts';
import {
  type DoctorCheck,
  type DoctorResult,
  okResult,
  problemFromError,
  problemResult,
  warningResult,
} from '../finding.ts';
import type { HostUnderCheck } from '../host-under-check.ts';
import { trySaveAndLoad } from '../save-load-trial.ts';
import { nearestExistingPath } from './disk.ts';

/** The account that test kernels run as when the site gives each user a Unix account. */
const NOBODY: UnixAccount = {
  name: 'nobody',
  uid: 65534,
  gid: 65534,
  groups: [],
  folder: '',
  home: '',
};
const SILENT = { info: () => {}, warn: () => {} };

/** Whether kernels can save their variables: the default kernel, and that of each environment. */
export const VARIABLE_SAVING_CHECK: DoctorCheck = {
  name: 'recording',
  after: ['python', 'engine', 'volume', 'image', 'accounts', 'environments'],
  // A generous timeout for the whole check, because each kernel start has its own shorter one.
  limitMs: 600_000,
  applies: () => true,
  async run(subject) {
    const parent = await nearestExistingPath(subject.data);
    if (!(await succeeds(access(parent, constants.W_OK))))
      return [
        warningResult(
          `not tried, because this user cannot write in ${parent}`,
          "Run the doctor as the agent's user, with the agent's --data.",
        ),
      ];
    const environments = subject.grants?.environments ?? {};
    const told = 'python3' in environments ? [] : [await tryKernel(subject, parent)];
    for (const [name, environment] of Object.entries(environments)) {
      // Skip an environment whose image is missing: the `environments` check has reported that, and
      // the doctor never pulls images.
      if (!(await hasImage(subject, environment))) continue;
      const one = await tryKernel(subject, parent, environment);
      told.push({ ...one, found: `${name}: ${one.found}` });
    }
    return told;
  },
};

async function hasImage(
  { engine }: HostUnderCheck,
  { image }: EnvironmentSettings,
): Promise<boolean> {
  if (engine === undefined || image === undefined) return true;
  return succeeds(engine.ask('the image', (docker) => docker.getImage(image).inspect()));
}

/**
 * Tests that a kernel can save a variable and another can load it. Works in a temporary directory
 * under `parent`, so that the data directory's real mounts and permissions apply.
 */
async function tryKernel(
  subject: HostUnderCheck,
  parent: string,
  environment?: EnvironmentSettings,
): Promise<DoctorResult> {
  const container = environment && containerSettingsOf(environment);
  const rights = {
    ...(subject.grants?.accounts && { account: NOBODY }),
    ...(container && { container }),
  };
  const argv = environment === undefined ? KERNEL_ARGV : ipykernelArgvOf(environment);
  const sockets = await mkdtemp(join(subject.env['XDG_RUNTIME_DIR'] || tmpdir(), 'nbos-doctor-'));
  let data: string | undefined;
  try {
    data = await mkdtemp(join(parent, '.nbos-doctor-'));
    const factory = await factoryOf(subject, join(data, 'host'));
    const env = environment?.env ?? {};
    const trial = { factory, rights, argv, env, data, sockets };
    const { failure, failedProbes } = await trySaveAndLoad(trial);
    if (failure !== undefined)
      return problemResult(
        failure,
        `Notebooks would lose their variables. Check that ${parent} has room for files, and try another Python or image.`,
      );
    if (failedProbes !== undefined)
      return warningResult(
        `${failedProbes}, so its notebooks neither move nor hibernate`,
        'Their variables are still saved. Use CPython 3.9 to 3.15, or upgrade NotebookOS.',
      );
    return okResult('a variable was recorded in one kernel and loaded in another');
  } catch (error) {
    return problemFromError(error);
  } finally {
    await removeTree(sockets);
    if (data !== undefined) await removeTree(data);
  }
}

/** Makes kernels as an agent does, but without the workspace, so that nothing is written there. */
async function factoryOf(subject: HostUnderCheck, data: string): Promise<KernelFactory> {
  const { docker, env: outer, grants } = subject;
  const common = { workspace: '', quotaBytes: 0, log: SILENT };
  if (docker !== undefined) {
    const { engine, image, user, network, cpus, memoryMb, pids, shmMb } = docker;
    const limits = { cpus, memoryMb, pids, shmMb };
    const names = { system: 'doctor', host: 'doctor', workspaceMount: '', gpus: undefined };
    return createContainerKernelFactory({
      ...common,
      ...names,
      engine,
      image,
      user,
      network,
      limits,
      data,
    });
  }
  const cwd = grants?.accounts === undefined ? subject.workspace : '/';
  const { path: python, userSite } = await findPython({ python: subject.python, outer, cwd });
  const host = { ...common, outer, python, userSite: userSite || undefined };
  return new KernelFactory({ ...host, place: createAccountLauncher(host, data) });
}
