import { execFileSync } from 'node:child_process';
import {
  copyFileSync,
  existsSync,
  globSync,
  mkdirSync,
  realpathSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { delimiter, dirname, join, resolve } from 'node:path';
import { helperFolder } from '../../../live/helper/helper-folder.ts';

const MODULE = 'nbos_jupyter';
/** Prints where pip would put a package and its settings: for the user, or in the environment. */
const FIND_PLACES = `
import json, os, site, sys, sysconfig
from jupyter_core.paths import jupyter_config_dir
own = site.ENABLE_USER_SITE and sys.argv[1] == 'user'
print(json.dumps([site.getusersitepackages(), jupyter_config_dir()] if own else
                 [sysconfig.get_path('purelib'), os.path.join(sys.prefix, 'etc/jupyter')]))`;

/** Where our Jupyter Server extension is installed. */
export interface ServerExtensionPlace {
  folder: string;
  configFile: string;
}

/** Asks the Python of `prefix`, or else that of the `jupyter` on the PATH. Undefined without Jupyter. */
export function serverExtensionPlace(prefix: string | undefined): ServerExtensionPlace | undefined {
  // Whoever names Jupyter's data directory expects no change outside it.
  if (prefix === undefined && process.env['JUPYTER_DATA_DIR']) return undefined;
  const commands = (process.env['PATH'] ?? '')
    .split(delimiter)
    .map((each) => join(each, 'jupyter'));
  const jupyter = commands.find((path) => existsSync(path));
  const bin =
    prefix === undefined ? jupyter && dirname(realpathSync(jupyter)) : resolve(prefix, 'bin');
  if (bin === undefined) return undefined;
  // A `jupyter` that pip has installed for one user has no Python beside it.
  const beside = join(bin, 'python3');
  const python = existsSync(beside) || prefix !== undefined ? beside : 'python3';
  try {
    const words = ['-c', FIND_PLACES, prefix === undefined ? 'user' : 'prefix'];
    const printed = execFileSync(python, words, { cwd: '/', encoding: 'utf8', stdio: 'pipe' });
    const [packages, config] = JSON.parse(printed) as [string, string];
    const configFile = join(config, 'jupyter_server_config.d', `${MODULE}.json`);
    return { folder: join(packages, MODULE), configFile };
  } catch {
    return undefined;
  }
}

export function installServerExtension({ folder, configFile }: ServerExtensionPlace): void {
  const source = join(helperFolder(), 'jupyter_extension');
  rmSync(folder, { recursive: true, force: true });
  for (const each of [folder, dirname(configFile)]) mkdirSync(each, { recursive: true });
  for (const name of globSync('*.py', { cwd: source }))
    copyFileSync(join(source, name), join(folder, name));
  const config = { ServerApp: { jpserver_extensions: { [MODULE]: true } } };
  writeFileSync(configFile, `${JSON.stringify(config, null, 2)}\n`);
}

export function removeServerExtension({ folder, configFile }: ServerExtensionPlace): void {
  for (const path of [configFile, folder]) rmSync(path, { recursive: true, force: true });
}
