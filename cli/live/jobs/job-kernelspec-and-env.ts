import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import type { AdminClient } from '../../../live/client/admin-client.ts';
import type { JobRequest } from '../../../live/gateway/index.ts';
import { inheritableShellVariables } from '../../../live/protocol/grants/shell-variables.ts';
import { machineBootId } from '../../../util/files/machine-id.ts';

const PROBE_MS = 30_000;

interface Offered {
  default: string;
  kernelspecs: Record<string, { name: string; own?: true; spec: { argv: string[] } }>;
}

/** The kernelspec of a job without `--environment`, and what its user must know of the choice. */
export async function chooseJobKernelspec(
  client: Pick<AdminClient, 'json'>,
  { kind, command = [], cwd }: Partial<JobRequest> & { cwd: string },
  active = process.env['VIRTUAL_ENV'] ?? '',
): Promise<{ name?: string; note?: string }> {
  const program = resolve(cwd, command[0] ?? '');
  const named = kind === 'notebook' ? kernelOf(program) : '';
  // Every job has the packages in `.nbos`, whose environment is active in the gateway's terminals.
  const needsChoice = active && !active.includes('/.nbos/') && !program.startsWith(`${active}/`);
  if (!needsChoice && named === '') return {};
  const offered = await client.json<Offered>(`/api/kernelspecs?near=${encodeURIComponent(cwd)}`);
  const specs = Object.values(offered.kernelspecs);
  const found = named
    ? specs.find(({ name }) => name === named)
    : specs.find(({ spec }) => dirname(spec.argv[0] ?? '') === join(active, 'bin'));
  if (found?.name === offered.default) return {};
  const what = named ? `the notebook's kernel ${named}` : `the active environment ${active}`;
  if (named ? found?.own : found && hasIpykernel(active))
    return { name: found!.name, note: `this job runs in ${what}.` };
  const advice = named
    ? 'Choose one with --environment.'
    : `If the hosts have it, run ${join(active, 'bin/python')} by its path. A .venv with ipykernel in or above the job's directory is used by itself.`;
  return { note: `this job runs in the site's Python, and not in ${what}. ${advice}` };
}

/** This shell's variables for a job. They never leave this machine for a gateway elsewhere. */
export async function shellEnvForJob(
  client: Pick<AdminClient, 'json'>,
): Promise<Record<string, string> | undefined> {
  const gateway = await client.json<{ id: string }>('/nbos/machine');
  return gateway.id === machineBootId() ? inheritableShellVariables(process.env) : undefined;
}

/** The kernelspec that a notebook names; '' for the usual ones. */
function kernelOf(path: string): string {
  try {
    const { name } = JSON.parse(readFileSync(path, 'utf8')).metadata.kernelspec;
    return typeof name === 'string' && name !== 'python3' && name !== 'nbos' ? name : '';
  } catch {
    // The job itself reports a notebook that is missing or damaged.
    return '';
  }
}

/** A job's command is started by a kernel, so its environment needs ipykernel. */
function hasIpykernel(prefix: string): boolean {
  const find = 'import importlib.util as u, sys; sys.exit(u.find_spec("ipykernel") is None)';
  return spawnSync(join(prefix, 'bin/python'), ['-c', find], { timeout: PROBE_MS }).status === 0;
}
