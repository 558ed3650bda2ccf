import { become } from '../../grants/as-account.ts';
import type { Account } from '../../grants/grant.ts';
import { packagePlace } from '../kernel/environment/packages.ts';

/**
 * Input of this child program, which creates a package environment as the account's user, because
 * root must not write in a home directory.
 */

export interface PackagesOrder {
  account: Account;
  args: Parameters<typeof packagePlace>;
}

process.once('message', ({ account, args }: PackagesOrder) => {
  become(account);
  process.chdir('/');
  const answer = (message: object): void => void process.send!(message, () => process.exit(0));
  packagePlace(...args).then(
    (place) => answer({ place }),
    (error: Error) => answer({ failure: error.message }),
  );
});
