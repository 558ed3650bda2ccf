import { Agent, type ClientRequestArgs } from 'node:http';
import pMap from 'p-map';
import { z } from 'zod';
import type { ListeningPort } from '../../../protocol/api/apps.ts';
import { LIST_PORTS_PSEUDO_PORT } from '../../../protocol/wire/port-forward.ts';
import type { AdminService } from '../../admin.ts';
import type { KernelService } from '../../control/kernels/service-interface.ts';
import { HttpError } from '../../http/responses.ts';
import { KernelPortSocket, type OpenPortConnection, openKernelPort } from './kernel-port-socket.ts';
import type { ProxyTarget } from './proxy-target.ts';

const LISTED = z.array(z.tuple([z.int().min(1), z.string().max(64)]));
const PROGRAM_AND_REACH = /^(.*) \[(container|host|network)\]$/s;
const MAX_LISTING_CHARS = 65_536;
const LISTING_MS = 10_000;
const LISTINGS_AT_ONCE = 4;
const MAX_REMEMBERED = 10_000;
/** Each connection needs a bridge process on the kernel's host, which allows 32 per kernel. */
const MAX_CONNECTIONS_PER_APP = 12;
/** Servers such as uvicorn close an idle connection after five seconds. */
const IDLE_MS = 3_000;

export interface UserPortsDependencies {
  service: Pick<KernelService, 'list' | 'sessionOf'>;
  admin: Pick<AdminService, 'forward'>;
}

/** The options of a request that uses `UserPortHttpAgent` as its agent. */
export interface UserPortRequestOptions extends ClientRequestArgs {
  user: string;
  target: ProxyTarget;
}

/**
 * Finds a user's listening ports, and pools HTTP connections to them. The gateway opens no TCP
 * connection itself: a kernel's host does, and only to a socket of that kernel's processes.
 */
export class UserPortHttpAgent extends Agent {
  readonly #services: UserPortsDependencies;
  /** the kernel that last had an app, by the name of its pool */
  readonly #kernels = new Map<string, string>();
  /** listings that are under way, by user */
  readonly #listings = new Map<string, Promise<ListeningPort[]>>();

  constructor(services: UserPortsDependencies) {
    super({ keepAlive: true, maxSockets: MAX_CONNECTIONS_PER_APP, timeout: IDLE_MS });
    this.#services = services;
  }

  /** Names the pool, so that no user gets another's connection. */
  override getName({ user, target }: UserPortRequestOptions): string {
    return `${target.prefix} ${user}`;
  }

  /** Returns the link before it connects, so that it counts against the pool's limit at once. */
  override createConnection(request: UserPortRequestOptions): KernelPortSocket {
    return new KernelPortSocket(() => this.#connect(request));
  }

  list(user: string): Promise<ListeningPort[]> {
    const known = this.#listings.get(user);
    if (known !== undefined) return known;
    const kernels = this.#services.service.list({ id: user, admin: false });
    // A kernel without a process refuses the question, and has no ports.
    const portsOf = ({ id }: { id: string }) => this.#portsOf(user, id).catch(() => []);
    const listing = pMap(kernels, portsOf, { concurrency: LISTINGS_AT_ONCE })
      .then((lists) => lists.flat())
      .finally(() => this.#listings.delete(user));
    this.#listings.set(user, listing);
    return listing;
  }

  async #portsOf(user: string, kernel: string): Promise<ListeningPort[]> {
    const link = new KernelPortSocket(() => this.#open(user, kernel, LIST_PORTS_PSEUDO_PORT));
    link.on('timeout', () => link.destroy()).setTimeout(LISTING_MS);
    let text = '';
    for await (const chunk of link) {
      text += chunk;
      if (text.length > MAX_LISTING_CHARS) break;
    }
    const owner = this.#services.service.sessionOf(kernel).path;
    return LISTED.parse(JSON.parse(text)).map(([port, label]) => {
      const [, program = label, reach] = PROGRAM_AND_REACH.exec(label) ?? [];
      return { port, program, kernel, owner, ...(reach && { reach }) } as ListeningPort;
    });
  }

  #open(user: string, kernel: string, port: number): Promise<OpenPortConnection> {
    return openKernelPort(this.#services.admin, kernel, user, port);
  }

  async #connect(request: UserPortRequestOptions): Promise<OpenPortConnection> {
    const { user, target } = request;
    const name = this.getName(request);
    const last = this.#kernels.get(name);
    const link = last && (await this.#open(user, last, target.port).catch(() => undefined));
    if (link) return link;
    const all = (await this.list(user)).filter(({ port }) => port === target.port);
    const found = all.find(({ kernel }) => kernel.startsWith(target.kernel)) ?? all[0];
    if (found === undefined)
      throw new HttpError(
        404,
        `None of your notebooks, terminals and jobs answers on port ${target.port}. Start the app again, or wait if its cell is suspended.`,
      );
    if (this.#kernels.size >= MAX_REMEMBERED) this.#kernels.clear();
    this.#kernels.set(name, found.kernel);
    return this.#open(user, found.kernel, target.port);
  }
}
