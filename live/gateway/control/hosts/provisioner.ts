/**
 * Starts and stops hosts when the scheduler asks for one or releases one. A host counts as up once
 * its agent has said hello, and is stopped only when no kernel has a replica there.
 */
export interface Provisioner {
  /**
   * Brings up one more host, and resolves with its id once its agent is connected. `type` names
   * the host type that the scheduler has asked for.
   * @throws NbosError provision-failed, also promptly after `signal` aborts
   */
  enable(signal: AbortSignal, type: string): Promise<{ host: string }>;
  /**
   * Stops a host that is no longer needed.
   * @throws NbosError provision-failed, also promptly after `signal` aborts
   */
  disable(host: string, signal: AbortSignal): Promise<void>;
}

/** A provisioner's view of the hosts. */
export interface ProvisionerHostView {
  /** ids of connected hosts that are unused and could take work */
  free(): string[];
  /** ids of hosts that are neither connected nor drained */
  silent(): string[];
  isHeard(host: string): boolean;
  /** whether the host's agent has ever reported to this gateway */
  hasReported(host: string): boolean;
  /** whether the scheduler uses the host, or a kernel cannot do without it */
  isInUse(host: string): boolean;
  /** ids of the kernels that have a replica on the host */
  kernelsOn(host: string): string[];
  /**
   * Whether only the host can still tell this gateway of the kernel: no host has reported the
   * kernel, and this host has neither connected nor been revoked.
   */
  isAwaitedFor(host: string, kernel: string): boolean;
  /** false until the hosts have told a new gateway their kernels */
  areKernelsKnown(): boolean;
  /** How the host's GPUs differ from those of the named host type; '' if they do not. */
  mismatchOf(host: string, type: string | undefined): string;
  /** Lists a host that has not connected yet. */
  expect(host: string): void;
  /** Reports that the host's rented machine no longer exists. */
  givenBack(host: string): void;
  /** Resolves with true once `holds()` is true, or with false if the signal aborts first. */
  until(holds: () => boolean, signal: AbortSignal): Promise<boolean>;
  /** one line about each host, for messages */
  described(): string;
}
