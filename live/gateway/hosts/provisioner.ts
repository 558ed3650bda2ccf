/**
 * Starts and stops hosts when the scheduler asks for one or releases one. A host counts as up once
 * its agent has said hello, and is stopped only when no kernel has a replica there.
 */
export interface Provisioner {
  /**
   * Brings up one more host, and resolves with its id once its agent is connected.
   * @throws NbosError provision-failed, also promptly after `signal` aborts
   */
  enable(signal: AbortSignal): Promise<{ host: string }>;
  /**
   * Stops a host that is no longer needed.
   * @throws NbosError provision-failed, also promptly after `signal` aborts
   */
  disable(host: string, signal: AbortSignal): Promise<void>;
}

/** A provisioner's view of the hosts. */
export interface KnownHosts {
  /** ids of connected hosts that are unused and could take work */
  free(): string[];
  /** ids of hosts that are neither connected nor drained */
  silent(): string[];
  isHeard(host: string): boolean;
  /** Resolves with true once `holds()` is true, or with false if the signal aborts first. */
  until(holds: () => boolean, signal: AbortSignal): Promise<boolean>;
  /** one line about each host, for messages */
  described(): string;
}
