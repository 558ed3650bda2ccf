import { combineGpuTypes, hasGpuType } from '../../../../core/state/gpu-type-matching.ts';
import { encodeUtf8 } from '../../../protocol/jupyter/headers.ts';
import { parseObject } from '../../../protocol/jupyter/json-fields.ts';
import { gbText, OUT_OF_MEMORY_PATTERN } from '../../../protocol/wire/gpu-memory.ts';
import type { PickDependencies } from '../dependencies.ts';
import type { HostRegistry } from '../hosts/host-registry.ts';
import type { GatewayCell } from '../kernels/cell.ts';
import { cellSourceOf } from '../kernels/execute-request.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import { hashCellCode } from './gpu-failure-history.ts';

/**
 * The factor by which a GPU must exceed another to count as larger. GPUs of one model report
 * slightly different sizes.
 */
const LARGER_BY = 1.1;

/** Says which GPUs suit a cell: those that were asked for, and none that its code has outgrown. */
export class CellGpuTypeSelector {
  readonly #parts: PickDependencies<'loop'> & { hosts: HostRegistry };
  /** by kernel, the last code that ran out of memory, and the size of its GPU */
  readonly #outgrown = new WeakMap<LiveKernel, { hash: string; sizeMb: number }>();

  constructor(parts: PickDependencies<'loop'> & { hosts: HostRegistry }) {
    this.#parts = parts;
  }

  of(kernel: LiveKernel, cell: GatewayCell): string {
    return this.#larger(kernel, cell) || combineGpuTypes(kernel.meta.gpuType, cell.submit.gpuType);
  }

  /** The `gpuType` of the larger GPUs that the cell needs and can reach without a loss; or ''. */
  #larger(kernel: LiveKernel, cell: GatewayCell): string {
    const outgrown = this.#outgrown.get(kernel);
    if (outgrown === undefined || outgrown.hash !== codeHashOf(cell)) return '';
    const { up, hosts, hostTypes, sharesGpus, policy, sessions } = this.#parts.loop.core.state;
    if (!policy.migrates || sessions[kernel.session]?.pinned) return '';
    const size = `${Math.ceil(LARGER_BY * outgrown.sizeMb)}MB`;
    const larger = combineGpuTypes(kernel.meta.gpuType, cell.submit.gpuType, size);
    const suits = (id: number): boolean =>
      hasGpuType(hostTypes[hosts[id]!.type]!, larger, cell.submit.need.gpuMillis, sharesGpus);
    return up.some(suits) ? larger : '';
  }

  /**
   * Records that a finished cell ran out of GPU memory, and returns a note for its user, or ''.
   * Skips cells with `isExhausted`, which first get more room on their own host.
   */
  answered(kernel: LiveKernel, cell: GatewayCell): string {
    const { decision, devices, executor, isExhausted } = cell;
    if (decision?.type !== 'end' || devices.length === 0 || isExhausted || kernel.isJob) return '';
    const host = this.#parts.hosts.get(kernel.members.get(executor)?.host ?? '');
    const sizeMb = Math.min(...devices.map((gpu) => host?.gpuReport?.gpus[gpu]?.totalMb ?? 0));
    if (sizeMb === 0) return '';
    const { ename = '', evalue = '' } = parseObject(encodeUtf8(decision.reply.content)) ?? {};
    if (!OUT_OF_MEMORY_PATTERN.test(`${ename} ${evalue}`)) return '';
    this.#outgrown.set(kernel, { hash: codeHashOf(cell), sizeMb });
    if (this.#larger(kernel, cell) === '') return '';
    return `this cell ran out of memory on a GPU of ${gbText(sizeMb)}. Run it again unchanged, and it gets a larger one.`;
  }
}

/** Hashes a cell's code without its `%%gpus` line, which users add after running out of memory. */
function codeHashOf({ submit }: GatewayCell): string {
  return hashCellCode(cellSourceOf(submit).code.replace(/^\s*%%gpus\b.*/, ''));
}
