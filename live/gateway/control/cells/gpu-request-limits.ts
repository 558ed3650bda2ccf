import { NbosError } from '../../../../core/errors.ts';
import { gpusText } from '../../../../core/number-text.ts';
import {
  combineGpuTypes,
  gpuBitsMatchingType,
  gpuTypeText,
  hasGpuType,
} from '../../../../core/state/gpu-type-matching.ts';
import { defaultCellResources, type KernelMeta } from '../../../protocol/log/entries.ts';
import type { PickDependencies } from '../dependencies.ts';
import type { HostRegistry } from '../hosts/host-registry.ts';
import { gpuListOf, gpuListText, type HostGpuSpecs, isGpuTypeLabel } from '../hosts/host-type.ts';
import type { ProvisioningController } from '../hosts/provisioning-controller.ts';
import type { GatewayCell } from '../kernels/cell.ts';
import { cellSourceOf, schedulingHintsOf } from '../kernels/execute-request.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import type { QuotaEnforcer } from '../quotas.ts';
import { startsWithoutGpus, type TakeGpusMode } from './on-demand-gpus.ts';

/**
 * Matches clear signs of GPU use, in a cell's code or in the reason that its GPU check reported.
 */
const NAMES_GPU = /cuda|\bgpus?\b|device_put|device_map|looked for one/i;

export interface GpuRequestLimitsOptions extends PickDependencies<'loop' | 'expected'> {
  hosts: HostRegistry;
  provisioning: ProvisioningController;
  quotas: QuotaEnforcer;
  takeGpus: TakeGpusMode;
}

/** Limits a cell's GPUs to what the hosts have and the user's quota allows. */
export class GpuRequestLimits {
  readonly #options: GpuRequestLimitsOptions;

  constructor(options: GpuRequestLimitsOptions) {
    this.#options = options;
  }

  /**
   * Whether each cell can choose its number of GPUs. False if the policy gives every cell the GPUs
   * that its kernel was started with.
   */
  get allowsGpusPerCell(): boolean {
    return this.#options.loop.core.state.policy.dynamicRequests;
  }

  get takesTurns(): boolean {
    return this.#options.loop.core.state.takesTurns;
  }

  /** Whether the kernel's cells start without GPUs, and get them if their executor asks. */
  isOnDemand({ meta }: LiveKernel): boolean {
    const { loop, hosts, takeGpus } = this.#options;
    const { reserves, keepsKernels } = loop.core.state;
    if (!this.allowsGpusPerCell || reserves || !keepsKernels || meta.language !== 'python')
      return false;
    return hosts.all().some(({ hello }) => startsWithoutGpus(takeGpus, hello));
  }

  max(kernel: LiveKernel): number {
    const { gpus, gpuHours } = this.#options.quotas.usageOf(kernel.meta.userId);
    if (gpuHours.most > 0 && gpuHours.used >= gpuHours.most) return 0;
    return Math.min(this.#ofHosts(kernel), gpus.most || Number.POSITIVE_INFINITY);
  }

  /** Why a cell with this GPU need is refused; '' if it is allowed. */
  whyNot(kernel: LiveKernel, gpuMillis: number): string {
    if (gpuMillis === 0) return '';
    const ofQuota = this.#options.quotas.whyNot(kernel.meta.userId, gpuMillis, kernel.isJob);
    const max = this.#ofHosts(kernel);
    if (ofQuota !== '' || gpuMillis <= max * 1000) return ofQuota;
    const has = max === 0 ? 'any' : `more than ${max}`;
    const refusal = `${gpusText(gpuMillis / 1000)} cannot be provided: no connected host has ${has}.`;
    if (kernel.isJob) return refusal;
    const can = this.max(kernel);
    const advice = this.allowsGpusPerCell
      ? `Begin the cell with %%gpus ${can}, or run %gpus ${can} for the whole notebook.`
      : `Start a kernel with KERNEL_GPUS=${can}.`;
    return `${refusal} ${advice}`;
  }

  /** Advice for the user of a cell that waits for GPUs, or ''. */
  advice(kernel: LiveKernel, { submit, gpuReason }: GatewayCell): string {
    if (!this.allowsGpusPerCell || kernel.isJob) return '';
    const { hosts, sessions, executions, up } = this.#options.loop.core.state;
    const { gpuMillis } = submit.need;
    if (gpuMillis === 0 || up.length === 0) return '';
    const chosen =
      schedulingHintsOf(submit).gpus ?? defaultCellResources(kernel.meta).gpuMillis / 1000;
    if (chosen * 1000 < gpuMillis - 1) return 'This cell uses variables that are on a GPU.';
    const idle = hosts.map((host) => (host.state === 'up' ? host.idle.gpuMillis : 0));
    const free = Math.floor(Math.max(0, ...idle) / 1000);
    const isOverQuota = executions.slots[sessions[kernel.session]?.active ?? -1]?.isOverQuota;
    if (!isOverQuota && free > 0 && free * 1000 < gpuMillis)
      return `One host has ${free} free. To take fewer, interrupt this cell and begin it with %%gpus ${free}.`;
    if (schedulingHintsOf(submit).gpus !== undefined) return '';
    const why = gpuReason ? `This cell takes a GPU, because ${gpuReason}. ` : '';
    // The advice below is for a cell that may have been given its GPU by mistake.
    if (NAMES_GPU.test(`${gpuReason} ${cellSourceOf(submit).code}`)) return why.trimEnd();
    return `${why}If this cell needs neither a GPU nor a variable on one, interrupt it and begin it with %%gpus 0.`;
  }

  #ofHosts({ meta, members }: LiveKernel): number {
    const ownHosts = Array.from(members.values(), ({ host }) => host);
    const isAway = ownHosts.some((id) => this.#options.hosts.get(id)?.hello === undefined);
    // A host that has not reported to this gateway had the GPUs that its kernel was using.
    const used = isAway ? Math.ceil(defaultCellResources(meta).gpuMillis / 1000) : 0;
    return Math.max(used, this.maxOnOneHost(ownHosts));
  }

  /** The GPUs of the largest host that is configured, or has described itself. */
  get #maxCounted(): number {
    return Math.max(...this.#options.loop.core.state.hostTypes.map(({ gpus }) => gpus));
  }

  /** The number of GPUs for a kernel if neither the client nor the kernelspec specifies one. */
  get defaultGpus(): number {
    return Math.min(1, this.#maxCounted);
  }

  /**
   * The largest number of GPUs that a single host can offer a kernel. Hosts that are down or
   * drained count too, because they may come back.
   */
  maxOnOneHost(ownHosts: readonly string[] = []): number {
    const { hosts, provisioning, expected } = this.#options;
    const awaited = [...expected, ...ownHosts];
    const isUnknown = awaited.some((id) => hosts.get(id)?.hello === undefined);
    const reported = hosts.all().flatMap(({ hello }) => hello?.gpus ?? []);
    if (isUnknown || provisioning.startsHosts || reported.length === 0) return this.#maxCounted;
    return Math.min(this.#maxCounted, Math.max(...reported));
  }

  /** The GPUs of each host that has reported, and of each type of machine that can be rented. */
  gpuLists(): HostGpuSpecs[] {
    const { hosts, loop, provisioning } = this.#options;
    const { config, hostTypes } = loop.core.state;
    const real = hosts
      .all()
      .flatMap(
        ({ hello, note }) =>
          (hello && gpuListOf(hello, note.kind === 'partly-used' ? note.counted : undefined)) ?? [],
      );
    // Simulated GPUs have the types that the operator has configured.
    const hasConfigured = provisioning.startsHosts || real.length === 0;
    const configured = hostTypes.slice(0, config.hostTypes.length);
    return [
      ...real,
      ...configured.filter(({ gpuType }) => hasConfigured || isGpuTypeLabel(gpuType)),
    ];
  }

  /** Why no host can provide GPUs of this type or least size, with those that exist; or ''. */
  whyNoType(gpuType: string, gpuMillis: number): string {
    if (gpuType === '') return '';
    const { state } = this.#options.loop.core;
    const lists = this.gpuLists();
    if (lists.some((list) => hasGpuType(list, gpuType, gpuMillis, state.sharesGpus))) return '';
    const texts = [...new Set(lists.map(gpuListText))].filter((text) => text !== '');
    const isMixed = lists.some((list) => hasGpuType(list, gpuType, gpuMillis, true));
    return (
      `no host can provide ${gpusText(Math.ceil(gpuMillis / 1000) || 1)} ${gpuTypeText(gpuType)}. ` +
      (texts.length === 0
        ? 'No host has reported a real GPU.'
        : `Hosts have: ${texts.join('; ')}.`) +
      (isMixed ? ' Only the policy shared chooses among unequal GPUs of one host.' : '')
    );
  }

  /** Why the kernel's cell cannot have GPUs of the type that its user asks for; or ''. */
  whyNotOnType(kernel: LiveKernel, asked: string | undefined, gpuMillis: number): string {
    if (gpuMillis === 0) return '';
    const why = this.whyNoType(combineGpuTypes(kernel.meta.gpuType, asked), gpuMillis);
    // If no known host has the GPU type of the kernel's environment, let the cell wait: such hosts
    // may only be offline, and the user did not choose the type.
    if (!asked) return this.whyNoType(kernel.meta.gpuType, 0) === '' ? why : '';
    if (why !== '') return `${why} To take any GPU, run %gpus any.`;
    const { host = '', position } = kernel.servingReplica() ?? {};
    const hello = this.#options.hosts.get(host)?.hello;
    const here = hello && gpuListOf(hello);
    if (kernel.unsavedStateText === '' || here === undefined) return '';
    const matching = gpuBitsMatchingType(here, asked);
    if (matching !== 0 && (position?.kept?.cards ?? []).every((gpu) => matching & (1 << gpu)))
      return '';
    return `moving to a GPU ${gpuTypeText(asked)} would lose unsaved state: ${kernel.unsavedStateText}. End that, or restart the kernel.`;
  }

  /** Why a new number or type of GPUs for all of a notebook's cells suits no host; or ''. */
  whyNotChosen(
    kernel: LiveKernel,
    gpuMillis: number | undefined,
    gpuType: string | undefined,
  ): string {
    if (gpuMillis === undefined && !gpuType) return '';
    const checkedMillis =
      (gpuMillis ?? defaultCellResources(kernel.meta).gpuMillis) || (gpuType ? 1000 : 0);
    return this.whyNotOnType(kernel, gpuType ?? kernel.meta.cellGpuType, checkedMillis);
  }

  /** The GPU models and least sizes that the toolbar offers. Empty if all GPUs are alike. */
  gpuChoices(): string[] {
    const lists = this.gpuLists();
    const models = new Set(lists.flatMap(({ gpuModels = [] }) => gpuModels.filter(Boolean)));
    const sizesGb = new Set(
      lists.flatMap(({ gpuSizesMb = [] }) => gpuSizesMb.map((mb) => Math.round(mb / 1024))),
    );
    const larger = [...sizesGb].sort((a, b) => a - b).slice(1);
    return [...(models.size > 1 ? [...models].sort() : []), ...larger.map((gb) => `${gb}GB`)];
  }

  /**
   * Refuses a new kernel that no host could hold.
   * @throws NbosError request-invalid
   */
  admitKernel({ need: { gpuMillis }, gpuType }: KernelMeta): void {
    if (gpuMillis > this.#maxCounted * 1000)
      throw new NbosError(
        'request-invalid',
        `the kernel asks for ${gpuMillis / 1000} GPUs, and no host has more than ${this.#maxCounted}`,
        'Ask for fewer, by KERNEL_GPUS or the kernelspec.',
      );
    const why = this.whyNoType(gpuType, gpuMillis);
    if (why !== '') throw new NbosError('request-invalid', why, 'Choose another environment.');
  }
}
