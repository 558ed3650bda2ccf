import { readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { shellQuote } from '../../../core/config/shell-quote.ts';
import { pluralize } from '../../../core/number-text.ts';
import { datasetMountsOf, findPython, findSetpriv } from '../../agent/index.ts';
import { needsLinkToHome, SHARED_FOLDER } from '../../gateway/index.ts';
import type { EnvironmentSettings } from '../../protocol/grants/account-and-dataset-settings.ts';
import type { Dataset } from '../../protocol/grants/kernel-rights-and-secrets.ts';
import { NSS_USER_LOOKUP } from '../../protocol/grants/unix-user-lookup.ts';
import { runContainerProbe } from '../container-probe.ts';
import { fetchEngineInfo, hasSeccomp } from '../engine-info.ts';
import {
  type DoctorCheck,
  type DoctorResult,
  okResult,
  problemFromError,
  problemResult,
  warningResult,
} from '../finding.ts';
import type { HostUnderCheck } from '../host-under-check.ts';
import { checkImagePython, parseProbeOutput } from '../python-probe.ts';
import { tryCreateContainer } from '../try-create-container.ts';

/**
 * Checks that this process has what an agent needs to run kernels under their users' Unix accounts:
 * root privileges and, without containers, the `setpriv` program.
 */
export const ACCOUNT_SWITCHING_CHECK: DoctorCheck = {
  name: 'accounts',
  applies: ({ grants }) => grants?.accounts !== undefined,
  async run({ engine }) {
    if (process.getuid?.() !== 0)
      return [
        problemResult('only root can run kernels as their users', 'Start the agent as root.'),
      ];
    if (engine === undefined) findSetpriv();
    return [okResult('kernels can run as their users')];
  },
};

/** How many open homes the advice names. */
const HOMES_NAMED = 20;

/** Without containers, only file permissions keep a user's code out of other people's homes. */
export const HOME_PERMISSIONS_CHECK: DoctorCheck = {
  name: 'homes',
  after: 'workspace',
  applies: ({ grants, engine }) => grants?.accounts !== undefined && engine === undefined,
  async run({ workspace, grants }) {
    const open: string[] = [];
    for (const name of (await readdir(workspace)).sort()) {
      const found = await stat(join(workspace, name)).catch(() => undefined);
      const isHome = found?.isDirectory() && found.uid >= grants!.accounts!.minUid;
      if (isHome && name !== SHARED_FOLDER && (found!.mode & 0o001) !== 0)
        open.push(shellQuote(join(workspace, name)));
    }
    if (open.length === 0) return [okResult(`no home in ${workspace} is open to other users`)];
    return [
      warningResult(
        `every user's code can read the files in ${pluralize(open.length, 'home')}, although JupyterLab hides them`,
        `Unless that is wanted, run: chmod o-rwx ${open.slice(0, HOMES_NAMED).join(' ')}`,
      ),
    ];
  },
};

/** Finds the second directories that versions up to 0.4.0 made for homes outside /home. */
export const DUPLICATE_HOMES_CHECK: DoctorCheck = {
  name: 'second homes',
  after: 'workspace',
  applies: ({ grants, workspace }) => grants?.accounts !== undefined && workspace === '/home',
  async run({ workspace }) {
    const told: DoctorResult[] = [];
    for (const name of await readdir(workspace)) {
      const path = join(workspace, name);
      const home = (await NSS_USER_LOOKUP.user(name))?.home ?? '';
      if (!needsLinkToHome(workspace, home)) continue;
      const [used, real] = await Promise.all(
        [path, home].map((each) => stat(each).catch(() => undefined)),
      );
      if (used?.ino === real?.ino && used?.dev === real?.dev) continue;
      told.push(
        warningResult(
          `${name} works in ${path}, and not in the home ${home}`,
          `Move the files to the home, delete ${path}, and run: ln -s ${shellQuote(home)} ${shellQuote(path)}`,
        ),
      );
    }
    return told;
  },
};

/** Checks that each kernel environment in the site file has a working Python with ipykernel. */
export const ENVIRONMENTS_CHECK: DoctorCheck = {
  name: 'environments',
  after: ['engine', 'volume'],
  limitMs: 600_000,
  applies: ({ grants }) => Object.keys(grants?.environments ?? {}).length > 0,
  async run(subject) {
    const told: DoctorResult[] = [];
    for (const [name, environment] of Object.entries(subject.grants?.environments ?? {})) {
      const one = await environmentTold(subject, environment).catch(problemFromError);
      told.push({ ...one, found: `${name}: ${one.found}` });
    }
    return told;
  },
};

async function environmentTold(
  subject: HostUnderCheck,
  wanted: EnvironmentSettings,
): Promise<DoctorResult> {
  const { engine, docker, workspace, env } = subject;
  const { python, image = docker?.image } = wanted;
  if (engine === undefined || docker === undefined || image === undefined) {
    if (image !== undefined)
      return problemResult('it has an image, and kernels are processes', 'Add --docker.');
    const found = await findPython({ python: python ?? '', outer: env, cwd: '/' });
    return okResult(`${found.path}: Python ${found.version}, ipykernel ${found.ipykernel}`);
  }
  const seccomp = hasSeccomp(await fetchEngineInfo(engine));
  const probe = { engine, docker: { ...docker, image }, workspace, seccomp, python };
  const run = await runContainerProbe(probe).catch((error) => {
    if (error.code !== 'image-missing' || image.startsWith('notebookos/')) throw error;
  });
  if (run === undefined)
    return warningResult(
      `${image} is not here yet`,
      `The agent pulls it; docker pull ${image} tries now.`,
    );
  if (run.code !== 0)
    return problemResult(`its Python does not start in ${image}: ${run.words}`, 'Check "python".');
  const probed = parseProbeOutput(run.output, `image ${image}`);
  return (
    checkImagePython(probed, image) ??
    okResult(`${image}: Python ${probed.python}, ipykernel ${probed.ipykernel}`)
  );
}

/** Checks that the directory of each data set in the site file is available on this host. */
export const DATASETS_CHECK: DoctorCheck = {
  name: 'data sets',
  applies: ({ grants }) => Object.keys(grants?.datasets ?? {}).length > 0,
  run: (subject) =>
    Promise.all(
      Object.entries(subject.grants?.datasets ?? {}).map(([name, { path, writable }]) =>
        datasetTold(subject, { name, path, writable })
          .catch(problemFromError)
          .then((told) => ({ ...told, found: `${name}: ${told.found}` })),
      ),
    ),
};

async function datasetTold(subject: HostUnderCheck, dataset: Dataset): Promise<DoctorResult> {
  const { engine, docker, workspace, grants } = subject;
  const { path } = dataset;
  const missing = (code: string): DoctorResult =>
    problemResult(
      `${path}: ${code}`,
      "Correct the path or mount it: its users' containers need it to start.",
    );
  if (engine !== undefined && docker !== undefined) {
    const mounts = await datasetMountsOf([dataset], { workspace }, engine.limits.mountCheckMs);
    try {
      // With accounts, each user has other permissions, so only the mount is checked.
      const argv = grants?.accounts ? ['true'] : ['test', '-r', mounts[0]!.Target];
      if ((await tryCreateContainer(engine, docker, { mounts, argv })) === 0) return okResult(path);
      return problemResult(
        `${path}: kernels cannot read it`,
        `Make it readable for them, as with: chmod -R o+rX ${shellQuote(path)}`,
      );
    } catch (error) {
      // Other checks report a missing engine or image. After such an error, fall back to looking
      // for the path from this process.
      if (String(error).includes('source path does not exist')) return missing('ENOENT');
    }
  }
  return stat(path).then(
    () => okResult(path),
    ({ code }) => missing(code),
  );
}
