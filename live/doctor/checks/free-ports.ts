import { createServer } from 'node:net';
import { type DoctorCheck, type DoctorResult, okResult, problemResult } from '../finding.ts';

/** Checks that the ports of --port are free. */
export const FREE_PORTS_CHECK: DoctorCheck = {
  name: 'ports',
  applies: ({ ports }) => ports.length > 0,
  async run({ ports }) {
    const told: DoctorResult[] = [];
    for (const port of ports) told.push(await freeTold(port));
    return told;
  },
};

function freeTold(port: number): Promise<DoctorResult> {
  const server = createServer();
  return new Promise((resolve) => {
    server.once('error', ({ code, message }: NodeJS.ErrnoException) => {
      if (code === 'EADDRINUSE')
        resolve(
          problemResult(
            `port ${port} is taken by another program`,
            `See which: ss -ltnp 'sport = :${port}'; end it or choose another port.`,
          ),
        );
      else if (code === 'EACCES')
        resolve(
          problemResult(`port ${port} may not be used by this user`, 'Choose one above 1023.'),
        );
      else resolve(problemResult(`port ${port}: ${message}`, ''));
    });
    server.listen(port, () => server.close(() => resolve(okResult(`port ${port} is free`))));
  });
}
