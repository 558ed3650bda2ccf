import { join } from 'node:path';
import type { Logger } from 'pino';
import { z } from 'zod';
import { type StateFile, stateFile } from '../../state-file.ts';

const RENTAL = z.object({
  host: z.string(),
  /** A `released` machine stays listed, so that its id is never taken for that of an own server. */
  state: z.enum(['starting', 'running', 'releasing', 'released']),
  /** when the machine was asked for, in ms since the epoch */
  since: z.number(),
  /** the name of the machine's entry in `hostTypes` */
  type: z.string().optional(),
  /** the latest error in starting or releasing the machine */
  failure: z.string().optional(),
  /** SHA-256 of the secret with which the machine may join while it is starting */
  invitation: z.string().optional(),
  /** the public key that has used the invitation */
  key: z.string().optional(),
  /** ids of the kernels with a replica on the machine; a new gateway has no other record of them */
  kernels: z.array(z.string()).optional(),
});
const RENTALS = z.object({
  v: z.literal(1),
  machines: z.array(RENTAL),
  /** how many machines in a row were started and could not be used; absent before 0.7.0 */
  useless: z.object({ count: z.number(), host: z.string(), failure: z.string() }).optional(),
});

export type RentedMachineRecord = z.infer<typeof RENTAL>;
export type RentalsFile = StateFile<z.infer<typeof RENTALS>>;

/** Gives access to rented-hosts.json. */
export function rentalsFile(folder: string, log: Logger): RentalsFile {
  return stateFile(join(folder, 'rented-hosts.json'), RENTALS, (fields) =>
    log.error(fields, 'the list of rented machines is damaged: release those that run by hand'),
  );
}
