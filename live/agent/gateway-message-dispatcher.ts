import type { Logger } from 'pino';
import { NbosError } from '../../core/errors.ts';
import { runInBackground } from '../../util/async/background.ts';
import { framesToJupyterMessage, type WireMessageHead } from '../protocol/wire/codec.ts';
import type {
  AgentFault,
  AnswerTo,
  GatewayNotification,
  GatewayRequest,
  RequestKind,
  RequestOf,
} from '../protocol/wire/messages.ts';
import { answerError, answerOk, type WireAnswer } from '../protocol/wire/request-tracker.ts';
import type { HostListAndOptions } from './agent-options.ts';
import type { GrantClient } from './grants/kernel-rights-client.ts';
import type { HostSetupService } from './grants/report-accounts-and-pythons.ts';
import type { UserCgroups } from './kernel/users/user-cgroups.ts';
import type { LinkFaultInjector } from './links/fault-injector.ts';
import type { GatewayVoter } from './links/gateway-voter.ts';
import type { AgentLogReader } from './links/log-reader.ts';
import { truncateReports } from './links/truncate-reports.ts';
import { PortForwards } from './port-forwards.ts';
import type { PrewarmedProcessPool } from './prewarm-pool.ts';
import { asNbosError, type HostReplicas } from './replica/host-replicas.ts';
import { isMarkerVisible } from './shared-workspace-probe.ts';

/** The parts of the agent to which the Dispatcher routes the gateway's messages. */
export interface DispatcherDependencies {
  replicas: HostReplicas;
  processes: PrewarmedProcessPool;
  grants?: GrantClient | undefined;
  setup?: HostSetupService | undefined;
  logReader?: AgentLogReader | undefined;
  userGroups?: UserCgroups | undefined;
  faults: LinkFaultInjector;
  following: GatewayVoter;
  log: Logger;
  answer(answer: WireAnswer, request: WireMessageHead): void;
  /** Replaces the connection to the gateway by a new one. */
  reconnect(): void;
  setHosts(known: HostListAndOptions): void;
  /** The kernels' workspace directory, if known. */
  workspace: string | undefined;
  reportBytes: number;
  /** Turns the simulation of a full disk on or off. */
  setFull(full: boolean): void;
}

const MAX_FAULT_MS = 600_000;

/** Routes the gateway's messages to the agent's parts, and answers each request exactly once. */
export class GatewayMessageDispatcher {
  readonly #deps: DispatcherDependencies;
  #fullTimer: NodeJS.Timeout | undefined;
  #cutTimer: NodeJS.Timeout | undefined;
  #isMovedFrom = false;
  readonly #forwards = new PortForwards((kernel, port) =>
    this.#deps.replicas.get(kernel).bridge(port),
  );

  readonly #requests: {
    [Kind in RequestKind]: (request: RequestOf<Kind>) => Promise<AnswerTo<Kind>> | AnswerTo<Kind>;
  } = {
    'start-replica': (request) =>
      this.#deps.processes.keepFor(request.pooled, this.#deps.replicas.start(request)),
    'stop-replica': ({ kernel, member, closed, isUnknown, recovered }) =>
      this.#deps.replicas.stop(kernel, member, closed === true, { isUnknown, recovered }),
    'rest-replica': (request) => this.#deps.replicas.rest(request),
    'page-out': ({ kernel, member }) => this.#deps.replicas.get(kernel, member).pageOut(),
    'save-replica': ({ kernel, member }) => this.#deps.replicas.get(kernel, member).save(),
    'flush-replica': ({ kernel, member, releasesLeftovers }) =>
      this.#deps.replicas.get(kernel, member).flush(releasesLeftovers === true),
    'fork-replica': (request) => this.#deps.replicas.fork(request),
    'lend-variables': ({ kernel, member, cell, state }) =>
      void this.#deps.replicas.get(kernel, member).borrow(cell, state),
    propose: ({ kernel, entries }) => this.#deps.replicas.get(kernel).propose(entries),
    'change-members': ({ kernel, add, remove }) =>
      this.#deps.replicas.get(kernel).changeMembers(add, remove),
    'recover-replica': ({ kernel, member, as }) =>
      this.#deps.replicas.recoverFrom(kernel, member, as),
    'restore-replica': (request) =>
      this.#deps.processes.keepFor(request.pooled, this.#deps.replicas.restore(request)),
    'stored-kernel': ({ kernel }) => this.#deps.replicas.stored(kernel),
    interrupt: ({ kernel, member }) => this.#deps.replicas.get(kernel, member).interrupt(),
    'suspend-cell': ({ kernel, member, attempt, mostMb }) =>
      this.#deps.replicas.get(kernel, member).suspend(attempt, mostMb),
    'resume-cell': ({ kernel, member, attempt, claim }) =>
      this.#deps.replicas.get(kernel, member).resume(attempt, claim),
    'vacate-gpu': ({ kernel, member }) => this.#deps.replicas.get(kernel, member).vacateGpu(),
    // Answer without waiting for the prewarmed process. A `pooled-ready` or `pooled-failed` message
    // reports the outcome later.
    'start-pooled': ({ pooled, spec, argv }) => {
      void this.#deps.processes.start(pooled, spec, argv);
    },
    'stop-pooled': ({ pooled }) => this.#deps.processes.stop(pooled),
    'resend-outputs': ({ kernel, from }) => this.#deps.replicas.get(kernel).resendOutputs(from),
    'forward-port': ({ kernel, request }) => this.#forwards.perform(kernel, request),
    'see-workspace': ({ mark }) => isMarkerVisible(this.#deps.workspace, mark),
    'describe-setup': () => this.#deps.setup?.describe() ?? { accounts: [], pythons: [] },
    'read-log': ({ received }) =>
      this.#deps.logReader?.read(received) ?? { text: '', next: received },
    report: () => truncateReports(this.#deps.replicas.reports(), this.#deps.reportBytes),
    follow: (request) => this.#deps.following.follow(request),
    'claim-term': ({ term }) => this.#deps.following.claim(term),
    'keep-state': (state) => this.#deps.following.keep(state),
    'kept-state': () => this.#deps.following.kept(),
    'list-pooled': () => this.#deps.processes.names(),
    fault: ({ fault }) => this.#fault(fault),
  };

  constructor(deps: DispatcherDependencies) {
    this.#deps = deps;
  }

  /** Whether the gateway is migrating kernels away from this host. */
  get isMovedFrom(): boolean {
    return this.#isMovedFrom;
  }

  /**
   * Handles a message from the gateway. A bad request gets an error answer. A malformed notice (a
   * message that expects no answer) throws, and the link logs the error.
   */
  take(head: WireMessageHead, frames: readonly Buffer[]): void {
    const { rq } = head;
    if (rq === undefined) {
      this.#notice(head as unknown as GatewayNotification, frames);
      return;
    }
    void this.#request(rq, head as unknown as GatewayRequest);
  }

  close(): void {
    this.#forwards.close();
    clearTimeout(this.#fullTimer);
    clearTimeout(this.#cutTimer);
  }

  async #request(rq: number, request: GatewayRequest): Promise<void> {
    const { answer, log } = this.#deps;
    try {
      const handle: ((request: never) => unknown) | undefined = Object.hasOwn(
        this.#requests,
        request.t,
      )
        ? this.#requests[request.t]
        : undefined;
      if (handle === undefined)
        throw new NbosError('request-invalid', `agents do not answer '${request.t}'`);
      answer(answerOk(rq, await handle(request as never)), request);
    } catch (error) {
      // An NbosError is an expected refusal. Any other error is a bug, so log it.
      if (!(error instanceof NbosError))
        log.error({ err: error, kind: request.t }, 'request failed');
      answer(answerError(rq, asNbosError(error)), request);
    }
  }

  #notice(notice: GatewayNotification, frames: readonly Buffer[]): void {
    const { replicas, processes, grants, setup, log } = this.#deps;
    switch (notice.t) {
      case 'hosts':
        this.#deps.setHosts({
          hosts: notice.hosts,
          revoked: notice.revoked ?? [],
          options: notice.options,
        });
        grants?.greeted(notice.grants === true);
        return;
      case 'grant':
        grants?.take(notice);
        return;
      case 'environments':
        if (setup) setup.environments = notice.all;
        runInBackground(
          log,
          'prewarmed processes did not end',
          processes.environments.set(notice.all),
        );
        return;
      case 'user-limits':
        this.#deps.userGroups?.limit(notice.user, notice.limits);
        return;
      case 'to-kernel': {
        const message = framesToJupyterMessage(frames);
        const replica = replicas.find(notice.kernel);
        if (message !== undefined && replica?.member === notice.member)
          replica.toKernel(notice.channel, message);
        return;
      }
      case 'outputs-seen':
        replicas.outputsSeen(notice.kernel, notice.upTo, notice.replied);
        return;
      case 'gateway-beat':
        this.#isMovedFrom = notice.moves ?? false;
        return;
      default:
        throw new NbosError('request-invalid', 'a request without a number');
    }
  }

  #fault(fault: AgentFault): void {
    const { replicas, faults, log } = this.#deps;
    log.warn({ fault }, 'a fault was asked for');
    switch (fault.kind) {
      case 'disconnect':
        // Delay the simulated disconnect, so that the gateway gets the answer to this request
        // first.
        clearTimeout(this.#cutTimer);
        this.#cutTimer = setTimeout(() => this.#cut(boundedMs(fault.forMs)), 20);
        return;
      case 'slow':
        faults.slow(boundedMs(fault.delayMs), boundedMs(fault.forMs));
        return;
      case 'disk-full':
        this.#diskFull(boundedMs(fault.forMs));
        return;
      default:
        replicas.get(fault.kernel).fault(fault);
    }
  }

  /**
   * A connection that has lost messages must end, as a real one does. Otherwise the gateway would
   * wait for the lost answers until they time out, and the buffered notices would not be sent.
   */
  #cut(forMs: number): void {
    const { faults, reconnect } = this.#deps;
    faults.cut(forMs);
    this.#cutTimer = setTimeout(reconnect, forMs);
  }

  #diskFull(forMs: number): void {
    const { setFull, replicas, log } = this.#deps;
    setFull(true);
    clearTimeout(this.#fullTimer);
    this.#fullTimer = setTimeout(() => {
      setFull(false);
      runInBackground(log, 'replicas did not come back', replicas.restartStopped());
    }, forMs);
  }
}

function boundedMs(given: number): number {
  return Math.min(Math.max(0, Number(given) || 0), MAX_FAULT_MS);
}
