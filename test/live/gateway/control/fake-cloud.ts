import { pino } from 'pino';
import type { ProvisionerHostView } from '../../../../live/gateway/control/hosts/provisioner.ts';
import {
  type CloudProvider,
  MachineRentals,
} from '../../../../live/gateway/control/hosts/rentals.ts';
import type { RentalsFile } from '../../../../live/gateway/control/hosts/rented-machines-file.ts';
import { fileInMemory, pause } from './control-plane-kit.ts';
import type { FakeAgents } from './fake-agents.ts';

export const CLOUD_LIMITS = {
  releaseMs: 2_000,
  provisionMs: 3_000,
  backoffMs: 100,
  mostBackoffMs: 1_000,
};
export const CLOUD_FAULTS = [
  'up is refused',
  'up fails late',
  'no agent starts',
  'down fails',
] as const;

/** A provider whose machines are agents in memory, and are deleted with their disks. */
export class FakeCloud implements CloudProvider {
  /** the machines that are paid for */
  readonly rented = new Map<string, { hasAgent: boolean; type: string; secret: string }>();
  readonly calls: string[] = [];
  /** calls that the gateway must never make */
  readonly wrongCalls: string[] = [];
  readonly file: RentalsFile = fileInMemory();
  fault: (typeof CLOUD_FAULTS)[number] | undefined;
  inherited: readonly string[] = [];
  bootMs = 100;
  readonly #agents: FakeAgents;
  readonly #own: readonly string[];

  constructor(agents: FakeAgents, own: readonly string[]) {
    this.#agents = agents;
    this.#own = own;
  }

  readonly provisioner = (hosts: ProvisionerHostView): MachineRentals =>
    new MachineRentals({
      cloud: this,
      hosts,
      file: this.file,
      joined: this.#own,
      inherited: this.inherited,
      limits: CLOUD_LIMITS,
      log: pino({ level: 'silent' }),
    });

  #called(word: string, host: string): void {
    this.calls.push(`${word} ${host}`);
    const stored = this.file.read()?.machines.find((each) => each.host === host);
    if (this.#own.includes(host) || (stored?.state ?? 'released') === 'released')
      this.wrongCalls.push(`${word} ${host}`);
  }

  async up(host: string, order: { type: string; secret: string }): Promise<void> {
    const { fault } = this;
    this.#called('up', host);
    if (fault === 'up is refused') throw new Error('no capacity');
    if (this.rented.has(host)) return;
    const machine = { hasAgent: false, ...order };
    this.rented.set(host, machine);
    setTimeout(() => {
      if (this.rented.get(host) !== machine || fault === 'no agent starts') return;
      machine.hasAgent = true;
      this.#agents.cut(host, false);
      this.#agents.hello(host);
    }, this.bootMs);
    await pause(50);
    if (fault === 'up fails late') throw new Error('no answer');
  }

  async down(host: string): Promise<void> {
    this.#called('down', host);
    if (this.fault === 'down fails') throw new Error('try again later');
    this.rented.delete(host);
    this.#agents.destroy(host);
    await pause(50);
  }
}
