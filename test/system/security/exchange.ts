import { spawn } from 'node:child_process';
import { once } from 'node:events';

/**
 * What a hostile kernel does to whoever looks at a path before using it: puts the link and the
 * folder in each other's place, as fast as it can. `link` must end in ".link".
 */
const PROGRAM = `
const { renameSync } = require('node:fs');
const [folder, link] = process.argv.slice(1);
const aside = link + '.aside';
for (let times = 0; ; times++) {
  renameSync(folder, aside);
  renameSync(link, folder);
  if (times === 0) process.stdout.write('begun');
  renameSync(folder, link);
  renameSync(aside, folder);
}`;

/** Begins to exchange them; the answer ends that. */
export async function exchanging(folder: string, link: string): Promise<() => Promise<void>> {
  const child = spawn(process.execPath, ['-e', PROGRAM, folder, link], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  await once(child.stdout, 'data');
  return async () => {
    child.kill('SIGKILL');
    await once(child, 'close');
  };
}
