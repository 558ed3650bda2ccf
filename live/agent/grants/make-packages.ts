import { switchToAccount } from '../../protocol/grants/as-account.ts';
import type { UnixAccount } from '../../protocol/grants/grant.ts';
import { ensurePackageEnvironment } from '../kernel/environment/packages.ts';

/**
 * Input of this child program, which creates a package environment as the account's user, because
 * root must not write in a home directory.
 */

export interface MakePackagesRequest {
  account: UnixAccount;
  args: Parameters<typeof ensurePackageEnvironment>;
}

process.once('message', ({ account, args }: MakePackagesRequest) => {
  switchToAccount(account);
  process.chdir('/');
  const answer = (message: object): void => void process.send!(message, () => process.exit(0));
  ensurePackageEnvironment(...args).then(
    (place) => answer({ place }),
    (error: Error) => answer({ failure: error.message }),
  );
});
