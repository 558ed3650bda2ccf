import type { JobStatus } from '../../../live/protocol/api/job-types.ts';
import { requestGateway } from '../../gateway-request.ts';
import type { Application, LabModules } from '../jupyterlab-types.ts';

const PROGRAMS: Readonly<Record<string, string>> = { py: 'python', sh: 'bash' };

const GPUS_LABEL =
  'How many GPUs does the job need for itself? Leave this empty to share a GPU as a cell does, or enter 0 for none.';

interface Offered {
  default: string;
  kernelspecs: Record<
    string,
    { name: string; spec: { argv: string[]; display_name: string; language: string } }
  >;
}

/** Asks for the GPUs, and submits a script or a notebook. Undefined if the user cancels. */
export async function submitJobWithDialog(
  lab: LabModules,
  app: Application,
  base: string,
  path: string,
) {
  const [, cwd, name, stem, extension] = /^(.*?)\/?(([^/]*)\.(\w+))$/s.exec(path)!;
  const program = PROGRAMS[extension!];
  for (const { context } of app.shell.widgets('main'))
    if (context?.path === path && context.model.dirty) await context.save();
  const named = program ? undefined : await kernelOf(app, path);
  const environment = await chooseEnvironment(lab, base, cwd!, named);
  if (environment === undefined) return undefined;
  // An open notebook would overwrite the job's outputs with its own.
  const output = `${stem}-job-${new Date().toLocaleString('sv').replaceAll(/\D/g, '')}.ipynb`;
  const { value } = await lab.InputDialog.getText({
    title: `Run ${name} as a job`,
    label: `${program ? '' : `The outputs go to ${output}. `}${GPUS_LABEL}`,
    placeholder: 'Number of GPUs (optional)',
    pattern: ' *[0-9]*[.]?[0-9]* *',
    okLabel: 'Run',
  });
  if (value === null) return undefined;
  // As with `nbos run`, a job shares its GPU unless a number asks for whole ones.
  const gpus = value.trim() === '' ? undefined : Number(value);
  const work = program
    ? { command: [program, `./${name}`] }
    : { kind: 'notebook', command: [name, output] };
  return requestGateway<JobStatus>(`${base}nbos/jobs`, 'POST', { ...work, environment, cwd, gpus });
}

/** The kernelspec that a notebook names. "nbos" is a laptop's name for the site's default. */
async function kernelOf({ serviceManager }: Application, path: string) {
  const name = (await serviceManager.contents.get(path)).content.metadata.kernelspec?.name;
  return name === 'nbos' ? undefined : name || undefined;
}

/**
 * The kernelspec for a job: the one that its notebook names, or else the user's choice, for which
 * the nearest `.venv` is proposed. Undefined if the user cancels.
 */
async function chooseEnvironment(
  lab: LabModules,
  base: string,
  cwd: string,
  named: string | undefined,
) {
  const offered = await requestGateway<Offered>(
    `${base}api/kernelspecs?near=${encodeURIComponent(cwd)}`,
  );
  const specs = Object.values(offered.kernelspecs).filter(({ spec }) => spec.language === 'python');
  const names = specs.map(({ name }) => name);
  if (named ? names.includes(named) : specs.length <= 1) return named ?? offered.default;
  const folders = cwd.split('/').map((_, up, all) => all.slice(0, all.length - up).join('/'));
  const nearest = folders
    .map((folder) =>
      specs.findIndex(({ spec }) => spec.argv[0]?.endsWith(`${folder}/.venv/bin/python`)),
    )
    .find((at) => at !== -1);
  const items = specs.map(({ name, spec }) => `${spec.display_name} – ${name}`);
  const { value } = await lab.InputDialog.getItem({
    title: named ? `This server has no Python kernel "${named}"` : 'Choose an environment',
    label: 'Run the job in',
    items,
    current: nearest ?? Math.max(0, names.indexOf(offered.default)),
    okLabel: 'Next',
  });
  return value === null ? undefined : names[items.indexOf(value)];
}
