import { execFile } from 'node:child_process';
import type {
  HostSetupReport,
  PythonSetup,
} from '../../protocol/grants/host-accounts-and-pythons.ts';
import type {
  HostPrewarmEnvironment,
  KernelRightsAndSecrets,
} from '../../protocol/grants/kernel-rights-and-secrets.ts';
import { inheritedEnvironment } from '../kernel/environment/env-vars.ts';
import type { HostAccountChecker } from './host-accounts.ts';

const LIST_MS = 10_000;
const NOBODY = { uid: 65_534, gid: 65_534 };
const LIST = `
import os, sys
print('%d.%d.%d' % sys.version_info[:3])
for folder in filter(os.path.isdir, sys.path):
    for name, kind in map(os.path.splitext, os.listdir(folder)):
        if kind in ('.dist-info', '.egg-info'):
            print(name)
`;

/** The accounts and Pythons of a host whose kernels are plain processes, on a site of several. */
export class HostSetupService {
  readonly #python: string;
  readonly #accounts: HostAccountChecker | undefined;
  environments: readonly HostPrewarmEnvironment[] = [];

  /** `accounts` is left out on the gateway's machine, which the accounts come from. */
  constructor(python: string, accounts?: HostAccountChecker) {
    this.#python = python;
    this.#accounts = accounts;
  }

  /** @throws NbosError account-refused */
  async admit(grant: KernelRightsAndSecrets): Promise<KernelRightsAndSecrets> {
    const account = grant.account && (await this.#accounts?.admit(grant.account));
    return account === undefined ? grant : { ...grant, account };
  }

  async describe(): Promise<HostSetupReport> {
    const own = this.environments.filter(({ image }) => image === undefined);
    const pythons = await Promise.all([
      listPackages('', this.#python),
      ...own.map(({ spec, argv }) => listPackages(spec, argv[0]!)),
    ]);
    return {
      accounts: (await this.#accounts?.troubles()) ?? [],
      pythons: pythons.filter((each) => each !== undefined),
    };
  }
}

/** Undefined if the program exists but does not answer, which is no evidence of a difference. */
function listPackages(environment: string, path: string): Promise<PythonSetup | undefined> {
  // An environment may belong to a user, so root must not run it.
  const user = process.getuid?.() === 0 ? NOBODY : {};
  const options = { ...user, cwd: '/', env: inheritedEnvironment(process.env), timeout: LIST_MS };
  return new Promise((resolve) => {
    execFile(path, ['-I', '-c', LIST], { ...options, killSignal: 'SIGKILL' }, (error, output) => {
      const [version = '', ...packages] = output.trim().split('\n');
      const isKnown = error === null || error.code === 'ENOENT';
      resolve(isKnown ? { environment, path, version, packages } : undefined);
    });
  });
}
