import { readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { shellWord } from '../../../core/config/shell-word.ts';
import { counted } from '../../../core/text.ts';
import { datasetMountsOf, findPython, findSetpriv } from '../../agent/index.ts';
import { isHomeElsewhere, SHARED_FOLDER } from '../../gateway/index.ts';
import { SYSTEM_DIRECTORY } from '../../grants/directory.ts';
import type { Dataset } from '../../grants/grant.ts';
import type { EnvironmentSettings } from '../../grants/settings.ts';
import { runProbe } from '../container-probe.ts';
import { hasSeccomp, infoOf } from '../engine-info.ts';
import { tryContainer } from '../engine-trial.ts';
import { type Check, ok, problem, problemOf, type Told, warning } from '../finding.ts';
import { lackIn, probedIn } from '../python-probe.ts';
import type { Subject } from '../subject.ts';

/**
 * Checks that this process has what an agent needs to run kernels under their users' Unix accounts:
 * root privileges and, without containers, the `setpriv` program.
 */
export const ACCOUNTS: Check = {
  name: 'accounts',
  applies: ({ grants }) => grants?.accounts !== undefined,
  async run({ engine }) {
    if (process.getuid?.() !== 0)
      return [problem('only root can run kernels as their users', 'Start the agent as root.')];
    if (engine === undefined) findSetpriv();
    return [ok('kernels can run as their users')];
  },
};

/** How many open homes the advice names. */
const HOMES_NAMED = 20;

/** Without containers, only file permissions keep a user's code out of other people's homes. */
export const HOMES: Check = {
  name: 'homes',
  after: 'workspace',
  applies: ({ grants, engine }) => grants?.accounts !== undefined && engine === undefined,
  async run({ workspace, grants }) {
    const open: string[] = [];
    for (const name of (await readdir(workspace)).sort()) {
      const found = await stat(join(workspace, name)).catch(() => undefined);
      const isHome = found?.isDirectory() && found.uid >= grants!.accounts!.minUid;
      if (isHome && name !== SHARED_FOLDER && (found!.mode & 0o001) !== 0)
        open.push(shellWord(join(workspace, name)));
    }
    if (open.length === 0) return [ok(`no home in ${workspace} is open to other users`)];
    return [
      warning(
        `every user's code can read the files in ${counted(open.length, 'home')}, although JupyterLab hides them`,
        `Unless that is wanted, run: chmod o-rwx ${open.slice(0, HOMES_NAMED).join(' ')}`,
      ),
    ];
  },
};

/** Finds the second directories that versions up to 0.4.0 made for homes outside /home. */
export const SECOND_HOMES: Check = {
  name: 'second homes',
  after: 'workspace',
  applies: ({ grants, workspace }) => grants?.accounts !== undefined && workspace === '/home',
  async run({ workspace }) {
    const told: Told[] = [];
    for (const name of await readdir(workspace)) {
      const path = join(workspace, name);
      const home = (await SYSTEM_DIRECTORY.user(name))?.home ?? '';
      if (!isHomeElsewhere(workspace, home)) continue;
      const [used, real] = await Promise.all(
        [path, home].map((each) => stat(each).catch(() => undefined)),
      );
      if (used?.ino === real?.ino && used?.dev === real?.dev) continue;
      told.push(
        warning(
          `${name} works in ${path}, and not in the home ${home}`,
          `Move the files to the home, delete ${path}, and run: ln -s ${shellWord(home)} ${shellWord(path)}`,
        ),
      );
    }
    return told;
  },
};

/** Checks that each kernel environment in the site file has a working Python with ipykernel. */
export const ENVIRONMENTS: Check = {
  name: 'environments',
  after: ['engine', 'volume'],
  limitMs: 600_000,
  applies: ({ grants }) => Object.keys(grants?.environments ?? {}).length > 0,
  async run(subject) {
    const told: Told[] = [];
    for (const [name, environment] of Object.entries(subject.grants?.environments ?? {})) {
      const one = await environmentTold(subject, environment).catch(problemOf);
      told.push({ ...one, found: `${name}: ${one.found}` });
    }
    return told;
  },
};

async function environmentTold(subject: Subject, wanted: EnvironmentSettings): Promise<Told> {
  const { engine, docker, workspace, env } = subject;
  const { python, image = docker?.image } = wanted;
  if (engine === undefined || docker === undefined || image === undefined) {
    if (image !== undefined)
      return problem('it has an image, and kernels are processes', 'Add --docker.');
    const found = await findPython({ python: python ?? '', outer: env, cwd: '/' });
    return ok(`${found.path}: Python ${found.version}, ipykernel ${found.ipykernel}`);
  }
  const seccomp = hasSeccomp(await infoOf(engine));
  const probe = { engine, docker: { ...docker, image }, workspace, seccomp, python };
  const run = await runProbe(probe).catch((error) => {
    if (error.code !== 'image-missing' || image.startsWith('notebookos/')) throw error;
  });
  if (run === undefined)
    return warning(
      `${image} is not here yet`,
      `The agent pulls it; docker pull ${image} tries now.`,
    );
  if (run.code !== 0)
    return problem(`its Python does not start in ${image}: ${run.words}`, 'Check "python".');
  const probed = probedIn(run.output, `image ${image}`);
  return (
    lackIn(probed, image) ?? ok(`${image}: Python ${probed.python}, ipykernel ${probed.ipykernel}`)
  );
}

/** Checks that the directory of each data set in the site file is available on this host. */
export const DATASETS: Check = {
  name: 'data sets',
  applies: ({ grants }) => Object.keys(grants?.datasets ?? {}).length > 0,
  run: (subject) =>
    Promise.all(
      Object.entries(subject.grants?.datasets ?? {}).map(([name, { path, writable }]) =>
        datasetTold(subject, { name, path, writable })
          .catch(problemOf)
          .then((told) => ({ ...told, found: `${name}: ${told.found}` })),
      ),
    ),
};

async function datasetTold(subject: Subject, dataset: Dataset): Promise<Told> {
  const { engine, docker, workspace, grants } = subject;
  const { path } = dataset;
  const missing = (code: string): Told =>
    problem(
      `${path}: ${code}`,
      "Correct the path or mount it: its users' containers need it to start.",
    );
  if (engine !== undefined && docker !== undefined) {
    const mounts = await datasetMountsOf([dataset], { workspace }, engine.limits.mountCheckMs);
    try {
      // With accounts, each user has other permissions, so only the mount is checked.
      const argv = grants?.accounts ? ['true'] : ['test', '-r', mounts[0]!.Target];
      if ((await tryContainer(engine, docker, { mounts, argv })) === 0) return ok(path);
      return problem(
        `${path}: kernels cannot read it`,
        `Make it readable for them, as with: chmod -R o+rX ${shellWord(path)}`,
      );
    } catch (error) {
      // Other checks report a missing engine or image. After such an error, fall back to looking
      // for the path from this process.
      if (String(error).includes('source path does not exist')) return missing('ENOENT');
    }
  }
  return stat(path).then(
    () => ok(path),
    ({ code }) => missing(code),
  );
}
