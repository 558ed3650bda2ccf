import { randomUUID } from 'node:crypto';
import type { Logger } from 'pino';
import { NbosError } from '../../../../core/errors.ts';
import { runInBackground } from '../../../../util/async/background.ts';
import { PeriodicTimer } from '../../../../util/async/periodic.ts';
import { toExtensionKernelId } from '../../../protocol/api/extension-kernel-id.ts';
import { decodeUtf8 } from '../../../protocol/jupyter/headers.ts';
import { readField } from '../../../protocol/jupyter/json-fields.ts';
import { ownErrorIn } from '../../../protocol/jupyter/own-errors.ts';
import { noteKindOf } from '../../../protocol/jupyter/user-notes.ts';
import type { AdminService } from '../../admin.ts';
import type { UserFileAccess } from '../../contents/user-files.ts';
import type { KernelClientHandle, KernelService } from '../../control/kernels/service-interface.ts';
import type { User } from '../../users/known-users.ts';
import type { GatewayMessage, ServerMessage } from './link-messages.ts';

const MAX_KERNELS = 16;
/** How often the server is told whether its cells wait. */
const DELAY_CHECK_MS = 250;

export interface LinkedKernelsDependencies {
  service: KernelService;
  admin: Pick<AdminService, 'stateOf'>;
  files: Pick<UserFileAccess, 'locate'>;
  log: Logger;
}

interface LinkWriter {
  send(message: GatewayMessage): boolean;
  backlog(): number;
}

interface LinkedKernel {
  readonly id: string;
  readonly cwd: string;
  readonly starting: AbortController;
  client?: KernelClientHandle;
  isDelayed: boolean;
}

/** The kernels that one extension server has started. They end with its link. */
export class LinkedKernels {
  readonly #parts: LinkedKernelsDependencies;
  readonly #user: User;
  readonly #link: LinkWriter;
  readonly #kernels = new Map<number, LinkedKernel>();
  #timer: PeriodicTimer | undefined;

  constructor(parts: LinkedKernelsDependencies, user: User, link: LinkWriter) {
    this.#parts = parts;
    this.#user = user;
    this.#link = link;
  }

  get ids(): string[] {
    return Array.from(this.#kernels.values(), ({ id }) => id);
  }

  /** Says what the kernels work on. nbgrader's directories end as `autograded/ann/ps1`. */
  get labels(): string[] {
    const tails = this.#kernels.values().map(({ cwd }) => cwd.split('/').slice(-3).join('/'));
    return Array.from(new Set(tails), (tail) => `a kernel in ${tail}`);
  }

  /** @throws NbosError message-invalid */
  receive(message: Extract<ServerMessage, { kernel: number }>): void {
    const { service, log } = this.#parts;
    const kernel = this.#kernels.get(message.kernel);
    if (message.t === 'start' && kernel === undefined)
      this.#start(message).catch(({ message: why, hint = '' }: NbosError) =>
        this.#end(message.kernel, `${why}. ${hint}`.trim()),
      );
    else if (message.t === 'stop') this.#end(message.kernel, 'it was shut down');
    else if (message.t === 'interrupt' && kernel?.client)
      runInBackground(log, 'a kernel was not interrupted', service.interrupt(kernel.id));
    else if (message.t === 'message') {
      const [header, parent, metadata, content, ...buffers] = message.parts.map((part) =>
        Buffer.from(part, 'base64'),
      ) as [Buffer, Buffer, Buffer, Buffer, ...Buffer[]];
      kernel?.client?.receive(message.channel, { header, parent, metadata, content, buffers });
    }
  }

  close(): void {
    for (const number of this.#kernels.keys()) this.#end(number, 'the link has ended');
  }

  async #start({ kernel: number, spec, cwd, env }: Extract<ServerMessage, { t: 'start' }>) {
    const { service, files } = this.#parts;
    if (this.#kernels.size >= MAX_KERNELS)
      throw new NbosError('quota', `extensions may run ${MAX_KERNELS} kernels at once`);
    const id = toExtensionKernelId(randomUUID());
    const kernel: LinkedKernel = { id, cwd, starting: new AbortController(), isDelayed: false };
    this.#kernels.set(number, kernel);
    const session = { path: '', name: '', type: '', id: '' };
    const request = {
      ...session,
      spec,
      user: this.#user,
      env: { ...env, KERNEL_WORKING_DIR: cwd },
    };
    // In another directory, a graded notebook would miss its files and lose points.
    if ((await files.locate(request)).folder.notice !== undefined)
      throw new NbosError('request-invalid', `kernels cannot work in the directory ${cwd}`);
    const { signal } = kernel.starting;
    await service.create({ ...request, kernel: id, isTemporary: true, signal });
    if (signal.aborted) return service.remove(id, true);
    const link = this.#link;
    kernel.client = service.attach(id, {
      user: this.#user,
      session: '',
      isAway: false,
      get backlog() {
        return link.backlog();
      },
      send: (channel, message) => {
        // Our notes are no output of the notebook, and nbgrader gives a cell with stderr no points.
        if (channel === 'iopub' && noteKindOf(message) !== undefined) return true;
        const { header, parent, metadata, content, buffers } = message;
        // A cell that the site has refused or cut off must end the grading, and not cost points.
        if (channel === 'shell' && ownErrorIn(decodeUtf8(metadata)) !== undefined) {
          const reason = readField(content, 'evalue') ?? '';
          queueMicrotask(() => this.#end(number, reason));
          return true;
        }
        const parts = [header, parent, metadata, content, ...buffers].map((each) =>
          each.toBase64(),
        );
        return link.send({ t: 'message', kernel: number, channel, parts });
      },
      close: (_, reason) => queueMicrotask(() => this.#end(number, reason)),
    });
    link.send({ t: 'started', kernel: number });
    this.#timer ??= new PeriodicTimer(DELAY_CHECK_MS, () => this.#reportDelays()).unref();
  }

  #reportDelays(): void {
    for (const [number, kernel] of this.#kernels) {
      const state = this.#parts.admin.stateOf(kernel.id)?.is;
      const isDelayed = state === 'waiting' || state === 'suspended' || state === 'starting';
      if (isDelayed !== kernel.isDelayed)
        this.#link.send({ t: 'delayed', kernel: number, isDelayed });
      kernel.isDelayed = isDelayed;
    }
  }

  #end(number: number, reason: string): void {
    const { service, log } = this.#parts;
    const kernel = this.#kernels.get(number);
    this.#kernels.delete(number);
    this.#link.send({ t: 'ended', kernel: number, reason });
    kernel?.starting.abort();
    kernel?.client?.detach();
    if (kernel?.client && service.get(kernel.id, this.#user))
      runInBackground(log, 'a kernel was not removed', service.remove(kernel.id, true));
    if (this.#kernels.size > 0) return;
    this.#timer?.stop();
    this.#timer = undefined;
  }
}
