import { randomBytes } from 'node:crypto';
import { rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { unwritableError } from '../../../util/files/output.ts';
import { AdminClient } from '../../client/admin-client.ts';
import type { HostSight, HostStatus } from '../../protocol/api/admin-types.ts';
import {
  type DoctorCheck,
  type DoctorResult,
  okResult,
  problemResult,
  warningResult,
} from '../finding.ts';
import { isWorkspaceLocal } from '../host-under-check.ts';

/** Checks that the gateway answers, and that its hosts are up. */
export const GATEWAY_CHECK: DoctorCheck = {
  name: 'gateway',
  applies: ({ gateway }) => gateway !== undefined,
  async run({ gateway }) {
    const { hosts: all, gateway: about } = await new AdminClient(gateway!).status();
    const hosts = all.filter(({ isRetired }) => !isRetired);
    const found = `${about.url}, version ${about.version}, policy ${about.policy}`;
    const up = hosts.filter((host) => host.up && !host.isSuspect);
    const drained = hosts.filter(
      (host) => !host.up && (host.isDrained || host.state === 'drained'),
    );
    const idle = hosts.filter(({ state }) => state === 'idle');
    const spare = [...drained, ...idle];
    const down = hosts
      .filter((host) => !up.includes(host) && !spare.includes(host))
      .map(({ id }) => id);
    if (up.length === 0) {
      const todo =
        drained.length > 0
          ? 'Enable one: nbos hosts enable ID.'
          : 'Start agents: nbos agent --join … on each.';
      // The check of differences is skipped after this problem.
      return [problemResult(`${found}: no host is up`, todo), ...differencesTold(all)];
    }
    const others = spare.map(
      (host) => `; ${host.id} is ${idle.includes(host) ? 'idle' : 'drained'}`,
    );
    if (down.length === 0)
      return [okResult(`${found}: ${up.length} hosts are up${others.join('')}`)];
    return [
      warningResult(
        `${found}: ${up.length} of ${hosts.length} hosts are up; not ${down.join(', ')}`,
        'Run nbos doctor on those, and check that their agents run. If one is gone for good: nbos hosts remove ID.',
      ),
    ];
  },
};

/** Checks that the hosts reach each other, and have the same accounts and packages. */
export const HOST_CONSISTENCY_CHECK: DoctorCheck = {
  name: 'same hosts',
  after: 'gateway',
  applies: ({ gateway }) => gateway !== undefined,
  async run({ gateway }) {
    const client = new AdminClient(gateway!);
    const known = (await client.status()).hosts;
    if (known.filter(({ up }) => up).length < 2) return differencesTold(known);
    // Only administrators may use the route.
    const hosts = await client.compareHosts().catch((error: Error) => error);
    if (hosts instanceof Error)
      return [
        warningResult(
          `the hosts were not compared: ${hosts.message}`,
          'Run this as an administrator.',
        ),
      ];
    const told = differencesTold(hosts);
    return told.length > 0 ? told : [okResult('no host reports a difference')];
  },
};

function differencesTold(hosts: readonly HostStatus[]): DoctorResult[] {
  return hosts
    .flatMap(({ differences = [] }) => differences)
    .map(({ what, advice, stopsWork }) =>
      (stopsWork ? problemResult : warningResult)(what.replace(/\.$/, ''), advice),
    );
}

/** Checks that all hosts see a file that this machine writes into the workspace. */
export const SHARED_WORKSPACE_CHECK: DoctorCheck = {
  name: 'same files',
  after: 'gateway',
  applies: (subject) => subject.gateway !== undefined && isWorkspaceLocal(subject),
  async run({ gateway, workspace, grants }) {
    const mark = `.nbos-doctor-${randomBytes(6).toString('hex')}`;
    const file = join(workspace, mark);
    try {
      await writeFile(file, '', { flag: 'wx' });
    } catch (error) {
      if (grants?.accounts === undefined) throw unwritableError(file, error);
      // With Unix accounts, only warn: NFS may deny root the write (root_squash) although users can
      // write.
      return [
        warningResult(
          `no test file can be written in ${workspace}`,
          'Compare the mounts of hosts by hand.',
        ),
      ];
    }
    try {
      const sights = await new AdminClient(gateway!).workspaceSights(mark);
      return sightsTold(workspace, sights);
    } finally {
      await rm(file, { force: true });
    }
  },
};

/**
 * Turns each host's answer on whether it sees the doctor's test file in the workspace into
 * findings.
 */
function sightsTold(workspace: string, sights: readonly HostSight[]): DoctorResult[] {
  const [yes, no, unknown] = (['yes', 'no', 'unknown'] as const).map((wanted) =>
    sights.filter(({ sees }) => sees === wanted).map(({ host }) => host),
  );
  const told: DoctorResult[] = [];
  if (yes!.length > 0) told.push(okResult(`${yes!.join(', ')} see the files of ${workspace}`));
  if (no!.length > 0)
    told.push(
      problemResult(
        `${no!.join(', ')} do not see the files of ${workspace}`,
        'Mount one folder at the same path on all hosts (NFS, or a volume).',
      ),
    );
  if (unknown!.length > 0)
    told.push(
      warningResult(
        `${unknown!.join(', ')} cannot tell: no such folder there, as with a volume of the engine`,
        'Run nbos doctor there, with the options of the agent.',
      ),
    );
  return told;
}
