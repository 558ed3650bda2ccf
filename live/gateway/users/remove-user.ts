import { NbosError } from '../../../core/errors.ts';
import type { QuotaChange } from '../../protocol/api/admin-types.ts';
import { mapQuotaKinds } from '../../protocol/api/quotas.ts';
import type { AdminService } from '../admin.ts';
import type { User } from './known-users.ts';
import { noSuchTokenError, type UserTokenStore } from './user-tokens.ts';

const DEFAULT_QUOTAS: Required<QuotaChange> = {
  ...mapQuotaKinds(() => null),
  weight: null,
  priority: null,
};

/** Everything that holds something of a user, and must give it up when the user leaves. */
export interface RemoveUserDependencies {
  admin: AdminService;
  users: UserTokenStore;
  service: { remove(kernel: string, isFinal: false, successor: '', by?: User): Promise<void> };
  files: { hasOwnFiles(user: string): Promise<boolean | undefined> };
  accounts?: { forget(user: string): void } | undefined;
  secrets?: UsersSecrets | undefined;
  jobs?: { removeUser(user: string): void } | undefined;
  lab?: { preferences: { remove(user: string): Promise<void> } } | undefined;
  /** Ends the user's open connections. */
  dropUser: (user: string) => void;
  /** Resolves when hosts have reported their kernels. Rejects if that takes too long. */
  whenReady: () => Promise<void>;
  /** Like `whenReady`, but its error says that the user is removed only in part. */
  whenKernelsKnown: (user: string) => Promise<void>;
}

interface UsersSecrets {
  list(user: string): readonly unknown[];
  remove(user: string): Promise<boolean>;
  names: { forget(user: string): void };
}

/**
 * Removes a user's tokens, logins, secrets and kernels. The name is blocked first, so a removal
 * that fails halfway lets nobody in and can be repeated. Variables are retained as after any
 * shutdown.
 * @throws NbosError user-unknown, request-invalid for the first admin
 */
export async function removeUser(
  parts: RemoveUserDependencies,
  name: string,
  keepsKernels: boolean,
  by?: User,
): Promise<void> {
  const { admin, users, secrets } = parts;
  const hasSecrets = (secrets?.list(name).length ?? 0) > 0;
  // If the user was removed before, only kernels can be left to clean up. Those are known only once
  // the hosts have reported them.
  if (users.hasLeft(name) && !hasSecrets && !keepsKernels) await parts.whenKernelsKnown(name);
  const hasRemains = admin.kernelsOf(name).length > 0 || hasSecrets;
  // Versions before 0.3.0 kept no record of removed users, except for their usage.
  const wasUser =
    users.known(name) !== undefined ||
    admin.usageBetween('1970', '9999').some(({ user }) => user === name);
  if (!hasRemains && (users.hasLeft(name) || !wasUser)) throw noSuchTokenError(name);
  await endAll(parts, name, keepsKernels, by);
}

async function endAll(
  parts: RemoveUserDependencies,
  name: string,
  keepsKernels: boolean,
  by?: User,
): Promise<void> {
  const { admin, service, users, accounts, secrets, dropUser } = parts;
  // NAME and NAME@domain are still two users if `accounts.domain` was set after startup.
  const names = users.twins().find((pair) => pair.includes(name)) ?? [name];
  for (const each of names) {
    await users.close(each, keepsKernels);
    if (by) admin.recordChange(by, { action: 'remove-user', subject: each });
    dropUser(each);
    await secrets?.remove(each);
  }
  if (keepsKernels) return;
  for (const each of names) parts.jobs?.removeUser(each);
  for (const each of names) await parts.lab?.preferences.remove(each);
  for (const each of names) accounts?.forget(each);
  await parts.whenKernelsKnown(name);
  const kernels = names.flatMap((each) => admin.kernelsOf(each));
  await Promise.all(kernels.map((kernel) => service.remove(kernel, false, '', by)));
}

/**
 * Removes a user and frees the name. Unless `keepsFiles`, its next owner inherits nothing.
 * @throws NbosError user-unknown, change-refused while the user's directory has files
 */
export async function releaseUserName(
  parts: RemoveUserDependencies,
  name: string,
  keepsFiles: boolean,
): Promise<void> {
  const { admin, users, files, secrets } = parts;
  if (users.known(name) === undefined)
    throw new NbosError('user-unknown', `${name} is neither a current nor a removed user`);
  const hasFiles = keepsFiles ? false : await files.hasOwnFiles(name);
  if (hasFiles !== false)
    throw new NbosError(
      'change-refused',
      hasFiles
        ? `the directory of ${name} has files, which the next owner of the name would get`
        : `the gateway cannot check that the directory of ${name} is empty`,
      'Move that directory away first, or add --keep-files to pass it on as it is.',
    );
  await endAll(parts, name, false);
  secrets?.names.forget(name);
  if (!keepsFiles) {
    admin.deleteRetained(name);
    admin.setQuota(name, DEFAULT_QUOTAS);
  }
  await users.release(name);
}

/**
 * Refuses a token for a removed user's name while that user's kernels, secrets or files may remain:
 * the gateway cannot tell whether the token is for the same person.
 * @throws NbosError user-exists
 */
export async function refuseNameWithLeftoverData(
  parts: RemoveUserDependencies,
  name: string,
): Promise<void> {
  const { admin, users, files, secrets, whenReady } = parts;
  if (!users.hasLeft(name)) return;
  await whenReady();
  const kernels = admin.kernelsOf(name).length + admin.retainedOf(name).length;
  const hasSecrets = (secrets?.list(name).length ?? 0) > 0;
  if (kernels === 0 && !hasSecrets && (await files.hasOwnFiles(name)) === false) return;
  throw new NbosError(
    'user-exists',
    `${name} was removed, and may have left files or variables`,
    `For another person, run nbos token release ${name} first. For the same, add --keep-files there.`,
  );
}
