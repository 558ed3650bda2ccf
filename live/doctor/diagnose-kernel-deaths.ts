import { createReadStream } from 'node:fs';
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { type ContainerEngineClient, containerLogTail, engineErrorStatus } from '../agent/index.ts';
import {
  adviceForExitText,
  diagnoseExit,
  KERNEL_DEATH_LOG_MESSAGE,
  LAST_OUTPUT_SEPARATOR,
} from '../protocol/exit-diagnosis.ts';
import {
  type DoctorFinding,
  type DoctorResult,
  okResult,
  problemFromError,
  problemResult,
  warningResult,
} from './finding.ts';

/**
 * Most exits of a kernel's processes to show. More would not help: a crash loop repeats one cause.
 */
const MAX_DEATHS = 5;

interface Death {
  at: number;
  host: string;
  exit: string;
}

/**
 * Searches the agents' logs in the data directory for the latest deaths of a kernel's processes,
 * and returns a finding for each. `id` is the kernel's id or a prefix of it. Finding none
 * is a warning, unless a gateway has confirmed the id (`isKnown`) and there are logs to search.
 */
export async function findKernelDeaths(
  data: string,
  id: string,
  isKnown = false,
): Promise<DoctorFinding[]> {
  const folder = join(data, 'logs');
  const names = await readdir(folder).catch(() => []);
  const deaths: Death[] = [];
  for (const name of names.filter((each) => /\.ndjson(\.1)?$/.test(each)))
    deaths.push(...(await deathsIn(join(folder, name), id)));
  const latest = deaths.sort((a, b) => a.at - b.at).slice(-MAX_DEATHS);
  const told = latest.map(({ at, host, exit }) => {
    const when = new Date(at).toISOString();
    return problemResult(`${when} on ${host || 'a host'}: ${exit}`, adviceForExitText(exit) ?? '');
  });
  const found = `the logs in ${folder} record no crash of kernel ${id}`;
  const none =
    isKnown && names.length > 0
      ? okResult(`${found}; other hosts have logs of their own`)
      : warningResult(
          `${found}, which may never have run here`,
          "Check the id with nbos kernels, and run this command on the kernel's hosts.",
        );
  return (told.length > 0 ? told : [none]).map((each) => ({ check: 'kernel', ...each }));
}

async function deathsIn(file: string, id: string): Promise<Death[]> {
  const deaths: Death[] = [];
  const lines = createInterface({ input: createReadStream(file), crlfDelay: Infinity });
  for await (const line of lines) {
    if (!line.includes(KERNEL_DEATH_LOG_MESSAGE)) continue;
    const death = deathOf(line, id);
    if (death !== undefined) deaths.push(death);
  }
  return deaths;
}

function deathOf(line: string, id: string): Death | undefined {
  try {
    const { msg, kernel, exit, host, part, time } = JSON.parse(line) as Record<string, unknown>;
    if (msg !== KERNEL_DEATH_LOG_MESSAGE || typeof kernel !== 'string' || !kernel.startsWith(id))
      return undefined;
    // Only a log that several agents share has `host`. An agent's own log names it in `part`.
    return { at: Number(time), host: String(host ?? part ?? ''), exit: String(exit) };
  } catch {
    // Skip a log line that is not valid JSON, as when the logging process died while writing it.
    return undefined;
  }
}

/** How a container ended, and what it wrote last. */
export async function diagnoseContainerExit(
  engine: ContainerEngineClient,
  id: string,
): Promise<DoctorFinding[]> {
  const told = await containerTold(engine, id).catch(problemFromError);
  return [{ check: 'container', ...told }];
}

async function containerTold(engine: ContainerEngineClient, id: string): Promise<DoctorResult> {
  const container = engine.docker.getContainer(id);
  let name: string;
  let state: Awaited<ReturnType<typeof container.inspect>>['State'];
  try {
    ({ Name: name, State: state } = await engine.ask('a container', () => container.inspect()));
  } catch (error) {
    if (engineErrorStatus(error) !== 404) throw error;
    return problemResult(
      `there is no container ${id} in ${engine.place}`,
      'Kernels that died are removed: nbos doctor --kernel ID tells how one ended.',
    );
  }
  const named = name.replace(/^\//, '');
  if (state.Paused) return okResult(`${named} is paused: it stands by, or was paused by hand`);
  if (state.Running) return okResult(`${named} runs since ${state.StartedAt}`);
  const log = await engine.ask('its log', () => containerLogTail(container)).catch(() => '');
  const words = log || state.Error;
  const { cause, advice } = diagnoseExit({
    code: state.ExitCode,
    outOfMemory: state.OOMKilled,
    words,
  });
  const found = `${named}, ${state.FinishedAt}: ${cause}${words === '' ? '' : LAST_OUTPUT_SEPARATOR + words}`;
  return state.ExitCode === 0 ? okResult(found) : problemResult(found, advice ?? '');
}
