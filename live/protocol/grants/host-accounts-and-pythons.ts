/** What a host of plain processes reports about its machine, so that the gateway can compare hosts. */

export interface HostSetupReport {
  readonly accounts: readonly AccountMismatch[];
  readonly pythons: readonly PythonSetup[];
}

/** A Unix account of the site that does not fit a host's own. */
export interface AccountMismatch {
  readonly what: string;
  readonly advice: string;
  /** The host starts no kernel for the account. */
  readonly isRefused: boolean;
}

/** The Python of a site's kernel environment, or the default one, whose `environment` is ''. */
export interface PythonSetup {
  readonly environment: string;
  readonly path: string;
  /** '' if the host has no such program */
  readonly version: string;
  /** names with versions, such as `numpy-2.1.0` */
  readonly packages: readonly string[];
}
