import { createHash } from 'node:crypto';
import { PeriodicTimer } from '../../../../util/async/periodic.ts';
import type { MemoryAvailability } from '../../../protocol/wire/host-ram-reserve.ts';
import type { UserLimits, UserResourceUsage } from '../../../protocol/wire/user-resource-usage.ts';
import { USER_CGROUP_PREFIX } from '../process-tree/process-tree.ts';
import type { CgroupControllers } from './cgroup-controllers.ts';
import { UserCgroup } from './user-cgroup.ts';

const POLL_MS = 250;
const WARN_EVERY_MS = 60_000;

/** The cgroups of a host's users. All have the same weight, so they share a busy CPU equally. */
export class UserCgroups {
  readonly #controllers: CgroupControllers;
  readonly #onError: (user: string, error: unknown) => void;
  readonly #groups = new Map<string, UserCgroup>();
  #quietUntil = 0;

  /** `hostMb` gives the memory that all users share. */
  constructor(
    controllers: CgroupControllers,
    hostMb: () => number,
    onError: (user: string, error: unknown) => void,
  ) {
    this.#controllers = controllers;
    this.#onError = onError;
    new PeriodicTimer(POLL_MS, () => {
      const inUse = this.#inUse();
      const mb = inUse.length > 0 ? hostMb() : 0;
      for (const [user, group] of inUse) this.#attempt(user, () => group.poll(mb));
    }).unref();
  }

  of(user: string): UserCgroup {
    // A user's name may be too long for a directory, and two names may differ only in symbols.
    const hash = createHash('sha256').update(user).digest('hex').slice(0, 12);
    const name = `${USER_CGROUP_PREFIX}${user.replace(/\W/g, '_').slice(0, 32)}-${hash}`;
    const group = this.#groups.get(user) ?? new UserCgroup(name, this.#controllers);
    this.#groups.set(user, group);
    return group;
  }

  limit(user: string, limits: UserLimits): void {
    this.#attempt(user, () => this.#groups.get(user)?.limit(limits));
  }

  poolOf(user: string): MemoryAvailability | undefined {
    return this.#groups.get(user)?.pool();
  }

  /** The load of each user who has a process, since the last call. */
  report(): UserResourceUsage[] {
    return this.#inUse().map(([user, group]) => ({ user, ...group.report() }));
  }

  #inUse(): [string, UserCgroup][] {
    return [...this.#groups].filter(([, { isInUse }]) => isInUse);
  }

  #attempt(user: string, work: () => void): void {
    try {
      work();
    } catch (error) {
      if (performance.now() < this.#quietUntil) return;
      this.#quietUntil = performance.now() + WARN_EVERY_MS;
      this.#onError(user, error);
    }
  }
}
