import { readFileSync, realpathSync } from 'node:fs';
import { join } from 'node:path';
import { PROJECT_ROOT } from '../../support/skip.ts';
import type { Server } from './server.ts';

/** What the tests of upgrades do on a server that has no network. */

export const RELEASE_FOLDER = join(PROJECT_ROOT, '.cache', 'release');
const MANUAL = readFileSync(join(PROJECT_ROOT, 'docs', 'upgrading.md'), 'utf8');

/** The lines of the manual's block that contains `text`. */
export function manualSteps(text: string): string[] {
  const block = [...MANUAL.matchAll(/```sh\n([^`]*)```/g)].find(([all]) => all.includes(text));
  return block![1]!.trim().split('\n');
}

/** Stands for `npm install -g FILE`. Like npm, it installs below the prefix of the path's Node. */
function npmScript(release: string): string {
  return `#!/bin/bash -e
    prefix=$(node -p 'path.resolve(process.execPath, "../..")')
    for from in ${release} /opt/notebookos ''; do
      [ "\${!#}" = "./notebookos-$(node -p "require('$from/package.json').version").tgz" ] && break
    done
    to=$prefix/lib/node_modules/notebookos
    rm -rf $to; mkdir -p $to
    tar -cC $from --exclude dist/test package.json dist live traces | tar -xC $to
    ln -s $from/node_modules $to/
    chmod 755 $to/dist/cli/main.js; ln -sf $to/dist/cli/main.js $prefix/bin/nbos`;
}

/** Gives the server the last release, with that release's Node as /usr/bin/node and no other. */
export async function installLastRelease(server: Server): Promise<void> {
  const release = realpathSync(RELEASE_FOLDER);
  const { version } = JSON.parse(readFileSync(join(release, 'package.json'), 'utf8'));
  await server.run(`rm -f /usr/{,local/}bin/{nbos,node,npm}
    cp ${release}/node/node_modules/node/bin/node /usr/bin/
    cat >/usr/local/bin/npm <<'END'\n${npmScript(release)}\nEND
    chmod 755 /usr/local/bin/npm
    npm install -g ./notebookos-${version}.tgz`);
}

/**
 * Takes the manual's steps for one host, and installs the new Node in `folder`. `first` is the
 * server of the gateway.
 */
export async function upgradeHost(first: Server, host: Server, id: string, folder: string) {
  for (const step of manualSteps('install Node'))
    if (step.startsWith('nbos hosts enable')) await first.until(step.replace('HOST', id));
    else if (step.startsWith('nbos ')) await first.run(step.replace('HOST', id));
    else if (step.startsWith('#')) await host.run(`install /opt/node ${folder}/node`);
    else await host.run(step);
  await first.until(`nbos hosts | grep "${id} *up"`);
}

/** The versions of Node and of the package that the service's processes run, without repeats. */
export async function serviceVersions(server: Server): Promise<string> {
  const found = await server.run(`for pid in $(pgrep -f 'dist/cli/main[.]js .*--quiet'); do
      main=$(tr '\\0' '\\n' </proc/$pid/cmdline | grep 'main[.]js$')
      echo $(/proc/$pid/exe --version) $(/proc/$pid/exe $main --version)
    done | sort -u`);
  return found.trim();
}
