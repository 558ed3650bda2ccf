import { pino } from 'pino';
import type { ControlPlane } from '../../../../live/gateway/control/control-plane.ts';
import { JobControl } from '../../../../live/gateway/jobs/job-control.ts';
import type { JobsFile } from '../../../../live/gateway/jobs/store.ts';
import { locateNowhere, pause } from '../control/control-plane-kit.ts';

/** The list of jobs as the gateway's disk has it, and as the voters have it. */
export class JobsDisk {
  isWorkspaceFull = false;
  text = '{"v":1,"jobs":[]}';
  shared = this.text;
  isFull = false;
  delayMs = 1;
  #gateways = 0;

  /** The next gateway starts with this list. Writes of earlier ones that are under way are lost. */
  startFrom(text: string): void {
    this.#gateways++;
    this.text = text;
    this.shared = text;
  }

  file(): JobsFile {
    const own = this.#gateways;
    return {
      read: () => JSON.parse(this.text),
      write: async (text) => {
        await pause(this.delayMs);
        if (this.isFull) throw new Error('ENOSPC');
        if (own === this.#gateways) this.text = text;
      },
      share: async () => {
        await pause(this.delayMs);
        if (own === this.#gateways) this.shared = this.text;
      },
    };
  }
}

/** An unexpected error in the jobs' loop is only logged, so it is thrown again here. */
const LOG = pino(
  { level: 'error' },
  { write: (line) => void (line.includes('ENOSPC') || Promise.reject(new Error(line))) },
);

export function jobsOver(controlPlane: ControlPlane, folder: string, disk: JobsDisk): JobControl {
  return new JobControl({
    controlPlane,
    folder,
    file: disk.file(),
    isWorkspaceFull: () => disk.isWorkspaceFull,
    secretKey: 'of the gateway',
    users: { nameFor: (name) => name, hasLeft: () => false },
    locate: locateNowhere,
    log: LOG,
  });
}
