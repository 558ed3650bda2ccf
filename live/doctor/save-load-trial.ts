import { randomBytes, randomUUID } from 'node:crypto';
import { join } from 'node:path';
import { NbosError } from '../../core/errors.ts';
import type { CellResult, KernelRuntime, RuntimeFactory } from '../agent/index.ts';
import type { KernelRights } from '../protocol/grants/kernel-rights-and-secrets.ts';
import { newHeader } from '../protocol/jupyter/headers.ts';
import { parseObject } from '../protocol/jupyter/json-fields.ts';
import type { Delta, KernelMeta } from '../protocol/log/entries.ts';
import { pinReason } from '../protocol/log/reasons-to-keep-process.ts';

const VARIABLE = 'sample';
/**
 * Python code for a 1 MiB test value: large enough to be saved as a file, as arrays are, instead of
 * inline in the cell's reply.
 */
const VALUE = 'bytearray(range(256)) * 4096';
const NEED = { cpuMillis: 0, memoryMb: 0, gpuMillis: 0, vramMb: 0 };
/** A trial kernel ends itself when the doctor has been gone for this long. */
const ORPHAN_MS = 30_000;

/** The inputs of the test that saves a variable in one kernel and loads it in another. */
export interface SaveLoadTrialOptions extends Pick<KernelMeta, 'argv' | 'env'> {
  factory: RuntimeFactory;
  rights: KernelRights;
  /** an empty directory that stands in for a host's data directory */
  data: string;
  /** an empty directory for the test kernels' sockets */
  sockets: string;
}

/** The result of saving a variable in one kernel and loading it in another; empty on success. */
export interface SaveLoadResult {
  /** Why the variable did not arrive. */
  failure?: string | undefined;
  /** The private parts of this Python that do not work as the helper expects. */
  failedProbes?: string | undefined;
}

/**
 * Records a variable in one kernel process and loads it in a second one, through the code that an
 * agent uses.
 * @throws NbosError kernel-failed, kernel-died, and the errors of a container engine
 */
export async function trySaveAndLoad(trial: SaveLoadTrialOptions): Promise<SaveLoadResult> {
  const meta = metaOf(trial);
  const { delta, helperError } = await withKernel(trial, meta, (kernel) =>
    runCell(kernel, `${VARIABLE} = ${VALUE}`),
  );
  if (delta === null) return { failure: `a kernel cannot record variables: ${helperError}` };
  return {
    failure: await tryLoad(trial, meta, delta),
    failedProbes: pinReason(delta, 'interpreter') || undefined,
  };
}

async function tryLoad(
  trial: SaveLoadTrialOptions,
  meta: KernelMeta,
  delta: Delta,
): Promise<string | undefined> {
  if (!delta.units.some(({ names }) => names.includes(VARIABLE))) {
    const reason = delta.unreplicated[0]?.reason ?? 'the record does not contain it';
    return `a kernel cannot record a variable of 1 MB: ${reason}`;
  }
  return withKernel(trial, meta, async (kernel) => {
    const update = { reset: true, units: delta.units, dropped: [], count: 1 };
    const [failure] = (await kernel.apply(update)).failed;
    if (failure !== undefined) return `a second kernel cannot load a variable: ${failure.message}`;
    await runCell(kernel, `assert ${VARIABLE} == ${VALUE}, 'the loaded variable differs'`);
    return undefined;
  });
}

async function withKernel<Result>(
  { factory, rights, data, sockets }: SaveLoadTrialOptions,
  meta: KernelMeta,
  use: (kernel: KernelRuntime) => Promise<Result>,
): Promise<Result> {
  const kernel = factory.make({
    meta,
    events: { message: () => {}, saved: () => {}, died: () => {} },
    grant: async () => rights,
    directory: join(sockets, 'kernel'),
    blobs: join(data, 'blobs', meta.kernel),
    niced: false,
    orphanMs: ORPHAN_MS,
  });
  try {
    await kernel.start();
    return await use(kernel);
  } finally {
    await kernel.stop(true);
  }
}

/**
 * Executes `code` as a cell in the test kernel, and returns the result.
 * @throws NbosError kernel-failed if the code raises an exception
 */
async function runCell(kernel: KernelRuntime, code: string): Promise<CellResult> {
  const header = newHeader('execute_request', 'doctor');
  const result = await kernel.run({
    cell: 1,
    attempt: 1,
    count: 1,
    devices: [],
    // If the helper does not support this Python, the second kernel would refuse its first cell
    // with StateChanged. The doctor reports that separately, so let the cell run.
    losses: { accepted: 'pins' },
    request: {
      v: 1,
      type: 'submit',
      cell: 1,
      session: header.session,
      msgId: header.msg_id,
      userId: 'doctor',
      submittedAt: Date.now(),
      need: NEED,
      header: JSON.stringify(header),
      metadata: '{}',
      content: JSON.stringify({ code, silent: false, allow_stdin: false }),
      buffers: [],
    },
  });
  const { status, ename, evalue } = parseObject(result.reply.content) ?? {};
  if (status === 'ok') return result;
  throw new NbosError(
    'kernel-failed',
    `the cell "${code}" failed: ${ename}: ${evalue}`,
    "Look for code that runs when Python starts: .pth files of packages, IPython's startup files.",
  );
}

function metaOf({ argv, env }: SaveLoadTrialOptions): KernelMeta {
  return {
    kernel: randomUUID(),
    spec: 'python3',
    language: 'python',
    argv,
    env,
    userId: 'doctor',
    path: '',
    name: '',
    sessionType: 'console',
    jupyterSession: '',
    cwd: '',
    need: NEED,
    gpuType: '',
    replicas: 1,
    hashSeed: 1,
    stateKey: randomBytes(32).toString('hex'),
    createdAt: Date.now(),
    session: 1,
  };
}
