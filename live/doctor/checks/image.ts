import { diagnoseExit } from '../../protocol/exit-diagnosis.ts';
import { runContainerProbe } from '../container-probe.ts';
import { fetchEngineInfo, hasSeccomp } from '../engine-info.ts';
import { type DoctorCheck, type DoctorResult, okResult, problemResult } from '../finding.ts';
import {
  checkImagePython,
  checkProbe,
  type PythonProbeResult,
  parseProbeOutput,
} from '../python-probe.ts';

/** Checks the kernel image by running a diagnostic Python script in a container of that image. */
export const IMAGE_CHECK: DoctorCheck = {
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
    const seccomp = hasSeccomp(await fetchEngineInfo(engine));
    const run = await runContainerProbe({ engine, docker, workspace, seccomp });
    if (run.code !== 0) {
      const { cause, advice } = diagnoseExit(run);
      const words = run.words === '' ? '' : `; its last words: ${run.words}`;
      return [problemResult(`a container of ${image} ended: ${cause}${words}`, advice ?? '')];
    }
    const probed = parseProbeOutput(run.output, `image ${image}`);
    const lack = checkImagePython(probed, image);
    if (lack !== undefined) return [lack];
    const { python, ipykernel, libc } = probed;
    const found = okResult(`${image}: Python ${python}, ipykernel ${ipykernel}, ${libc}`);
    return [
      found,
      ...socketTold(probed, run.socketSeen),
      ...checkProbe(probed, subject.grants?.accounts !== undefined),
    ];
  },
};

/**
 * Reports a problem if a container cannot create a Unix socket that this machine sees. The agent
 * talks to kernels through such sockets.
 */
function socketTold({ socket }: PythonProbeResult, socketSeen: boolean): DoctorResult[] {
  if (socket !== '')
    return [
      problemResult(
        `a container cannot make its sockets in the folder for them: ${socket}`,
        'Put XDG_RUNTIME_DIR or TMPDIR on a disk of this machine.',
      ),
    ];
  if (socketSeen) return [];
  return [
    problemResult(
      'sockets of containers are not seen here: the engine is on another machine',
      "Run the agent on the engine's machine.",
    ),
  ];
}
