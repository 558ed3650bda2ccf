import { switchToAccount } from '../../protocol/grants/child-as-account.ts';
import type { UnixAccount } from '../../protocol/grants/kernel-rights-and-secrets.ts';
import { ensurePackageEnvironment } from '../kernel/environment/package-environment.ts';

/**
 * Input of this child program, which creates a package environment as the account's user, because
 * root must not write in a home directory.
 */

export interface CreatePackageEnvRequest {
  account: UnixAccount;
  args: Parameters<typeof ensurePackageEnvironment>;
}

process.once('message', ({ account, args }: CreatePackageEnvRequest) => {
  switchToAccount(account);
  process.chdir('/');
  const answer = (message: object): void => void process.send!(message, () => process.exit(0));
  ensurePackageEnvironment(...args).then(
    (place) => answer({ place }),
    (error: Error) => answer({ failure: error.message }),
  );
});
