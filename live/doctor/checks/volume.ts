import { engineErrorStatus } from '../../agent/index.ts';
import { type DoctorCheck, okResult, problemResult, warningResult } from '../finding.ts';
import type { HostUnderCheck } from '../host-under-check.ts';

function nameOf({ docker }: HostUnderCheck): string {
  return /^volume:(.+)$/.exec(docker?.mount ?? '')?.[1] ?? '';
}

/** Checks a workspace that is a named volume of the container engine. */
export const VOLUME_CHECK: DoctorCheck = {
  name: 'volume',
  after: 'engine',
  applies: (subject) => nameOf(subject) !== '',
  async run(subject) {
    const name = nameOf(subject);
    const create = `docker volume create --driver local --opt type=nfs --opt o=addr=SERVER,rw`;
    const advice = `Create it on each host, as in: ${create} --opt device=:/PATH ${name}`;
    try {
      const volume = await subject.engine!.ask(`volume ${name}`, (docker) =>
        docker.getVolume(name).inspect(),
      );
      const { device = '', type = '' } = volume.Options ?? {};
      const found = `volume ${name} (driver ${volume.Driver})`;
      if (device !== '')
        return [
          okResult(`${found} is ${device}${type === '' || type === 'none' ? '' : ` by ${type}`}`),
        ];
      if (volume.Driver !== 'local' || subject.join === undefined) return [okResult(found)];
      return [
        warningResult(
          `${found} is on a disk of this machine, which other hosts do not see`,
          advice,
        ),
      ];
    } catch (error) {
      if (engineErrorStatus(error) !== 404) throw error;
      return [
        problemResult(
          `there is no volume ${name}: the engine would make an empty one of its own`,
          advice,
        ),
      ];
    }
  },
};
