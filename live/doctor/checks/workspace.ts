import { constants } from 'node:fs';
import { access, stat, statfs } from 'node:fs/promises';
import { succeeds } from '../../../util/async/succeeds.ts';
import { type DoctorCheck, okResult, problemResult, warningResult } from '../finding.ts';
import { isWorkspaceLocal } from '../host-under-check.ts';

/** File systems that several hosts can share, by their statfs type. */
const SHARED: Readonly<Record<number, string>> = {
  26985: 'NFS',
  4283649346: 'CIFS',
  4266872130: 'SMB 2',
  1799439955: 'AFS',
  428016422: 'BeeGFS',
  1196443219: 'GPFS',
  198183888: 'Lustre',
  12805120: 'Ceph',
  1702057286: 'FUSE',
};

/** Checks that the workspace exists, is writable and, for a joining host, is shared. */
export const WORKSPACE_CHECK: DoctorCheck = {
  name: 'workspace',
  applies: isWorkspaceLocal,
  async run({ workspace, join, engine, grants }) {
    const folder = await stat(workspace).catch(() => undefined);
    if (folder === undefined)
      return [problemResult(`${workspace} does not exist`, 'Create or mount it, or name another.')];
    if (!folder.isDirectory())
      return [problemResult(`${workspace} is no folder`, 'Name a folder.')];
    const mayWrite = await succeeds(access(workspace, constants.W_OK));
    // Require write access only if kernels run as the current user. In containers or with per-user
    // Unix accounts, they may run as another user.
    if (!mayWrite && engine === undefined && grants?.accounts === undefined)
      return [
        problemResult(`${workspace} cannot be written by this user`, 'Change its owner or mode.'),
      ];
    const { type } = await statfs(workspace);
    const shared = SHARED[type];
    if (shared !== undefined) return [okResult(`${workspace} is on ${shared}`)];
    // A host that joins over loopback, as under Compose, shares the gateway's machine.
    if (join === undefined || /^(tcp:\/\/)?(127\.0\.0\.1|localhost|\[::1\]):\d+$/.test(join))
      return [okResult(`${workspace} is on a disk of this machine`)];
    return [
      warningResult(
        `${workspace} is on a disk of this machine, which other hosts do not see`,
        'Mount one folder at the same path on all hosts (NFS, or a volume).',
      ),
    ];
  },
};
