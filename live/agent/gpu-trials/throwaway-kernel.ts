import { randomBytes, randomUUID } from 'node:crypto';
import { NbosError } from '../../../core/errors.ts';
import { newHeader } from '../../protocol/jupyter/headers.ts';
import { parseObject } from '../../protocol/jupyter/json-fields.ts';
import { type KernelMeta, PREWARM_PYTHON_HASH_SEED } from '../../protocol/log/entries.ts';
import { KERNEL_ARGV } from '../container/container-constants.ts';
import { readHelperModuleSource } from '../kernel/helper-injection.ts';
import type { KernelRuntime } from '../kernel/runtime.ts';
import { DEFAULT_KERNEL_USER } from '../kernel/user-folders.ts';

const NO_NEED = { gpuMillis: 0, cpuMillis: 0, memoryMb: 0, vramMb: 0 };

/** Describes a kernel of the host's own Python or image, which belongs to no notebook. */
export function throwawayKernelMeta(): KernelMeta {
  return {
    ...DEFAULT_KERNEL_USER,
    kernel: randomUUID(),
    spec: '',
    language: 'python',
    argv: KERNEL_ARGV,
    path: '',
    name: '',
    sessionType: '',
    jupyterSession: '',
    env: {},
    cwd: '',
    need: NO_NEED,
    gpuType: '',
    replicas: 1,
    hashSeed: PREWARM_PYTHON_HASH_SEED,
    stateKey: randomBytes(32).toString('hex'),
    createdAt: Date.now(),
    session: 0,
  };
}

/**
 * Runs a cell that calls the functions of the helper's gpu/trial.py, and returns its error or ''.
 * @throws NbosError kernel-failed, kernel-died
 */
export async function runTrialCell(
  runtime: KernelRuntime,
  devices: readonly number[],
  statement: string,
): Promise<string> {
  const source = await readHelperModuleSource('gpu.trial');
  // The functions stay out of the kernel's variables, which the helper would record.
  const names = `{'__name__': 'trial', 'variables': globals(), 'source': ${JSON.stringify(source)}}`;
  const code = `exec(${JSON.stringify(`${source}\n${statement}`)}, ${names})`;
  const header = newHeader('execute_request', 'trial');
  const request = {
    v: 1,
    type: 'submit',
    cell: 0,
    session: 'trial',
    msgId: header.msg_id,
    userId: DEFAULT_KERNEL_USER.userId,
    submittedAt: Date.now(),
    need: NO_NEED,
    header: JSON.stringify(header),
    metadata: '{}',
    content: JSON.stringify({ code, silent: false, store_history: false }),
    buffers: [],
  } as const;
  const { reply } = await runtime.run({ cell: 0, attempt: 0, count: 1, devices, request });
  const { status, ename, evalue } = parseObject(reply.content) ?? {};
  if (status === 'ok') return '';
  if (status === 'error') return String(evalue || ename);
  throw new NbosError('kernel-failed', `the cell's reply was ${String(status)}`);
}
