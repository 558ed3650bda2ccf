import { diagnoseExit } from '../../exit-diagnosis.ts';
import { runProbe } from '../container-probe.ts';
import { hasSeccomp, infoOf } from '../engine-info.ts';
import { type Check, ok, problem, type Told } from '../finding.ts';
import { lackIn, type Probed, probedIn, probeTold } from '../python-probe.ts';

/** Checks the kernel image by running a diagnostic Python script in a container of that image. */
export const IMAGE: Check = {
  name: 'image',
  // Run after the `volume` check: starting a container would create a missing workspace volume, and
  // so hide that problem.
  after: ['engine', 'volume'],
  applies: ({ docker }) => docker !== undefined,
  async run(subject) {
    const { workspace } = subject;
    const [engine, docker] = [subject.engine!, subject.docker!];
    const { image } = docker;
    await engine.ask('the image', (at) => at.getImage(image).inspect(), { image });
    const seccomp = hasSeccomp(await infoOf(engine));
    const run = await runProbe({ engine, docker, workspace, seccomp });
    if (run.code !== 0) {
      const { cause, advice } = diagnoseExit(run);
      const words = run.words === '' ? '' : `; its last words: ${run.words}`;
      return [problem(`a container of ${image} ended: ${cause}${words}`, advice)];
    }
    const probed = probedIn(run.output, `image ${image}`);
    const lack = lackIn(probed, image);
    if (lack !== undefined) return [lack];
    const { python, ipykernel, libc } = probed;
    const found = ok(`${image}: Python ${python}, ipykernel ${ipykernel}, ${libc}`);
    return [
      found,
      ...socketTold(probed, run.socketSeen),
      ...probeTold(probed, subject.grants?.accounts !== undefined),
    ];
  },
};

/**
 * Reports a problem if a container cannot create a Unix socket that this machine sees. The agent
 * talks to kernels through such sockets.
 */
function socketTold({ socket }: Probed, socketSeen: boolean): Told[] {
  if (socket !== '')
    return [
      problem(
        `a container cannot make its sockets in the folder for them: ${socket}`,
        'Put XDG_RUNTIME_DIR or TMPDIR on a disk of this machine.',
      ),
    ];
  if (socketSeen) return [];
  return [
    problem(
      'sockets of containers are not seen here: the engine is on another machine',
      "Run the agent on the engine's machine.",
    ),
  ];
}
