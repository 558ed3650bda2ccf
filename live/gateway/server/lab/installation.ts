import { existsSync } from 'node:fs';
import { readdir, readFile } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { z } from 'zod';
import { NbosError } from '../../../../core/errors.ts';
import { readJsonFile } from './json-file.ts';
import { EXTENSION_NAME } from './nbos-extension.ts';
import { findInPackages } from './python-packages.ts';
import {
  findServerExtensions,
  type ServerExtensions,
  UNSUPPORTED_EXTENSIONS,
} from './server-extensions.ts';

const ANY_OBJECT = z.record(z.string(), z.unknown());
const APPLICATION = z.object({ jupyterlab: z.object({ version: z.string() }) });
const EXTENSION = z.object({
  version: z.string(),
  jupyterlab: z.object({
    _build: z.looseObject({ load: z.string() }),
    discovery: z.object({ server: z.unknown().optional() }).optional(),
    disabledExtensions: z.array(z.string()).default([]),
  }),
});
const SCHEMA = z.looseObject({ properties: z.record(z.string(), z.unknown()).default({}) });
const OVERRIDES = z.record(z.string(), ANY_OBJECT);
const PAGE_CONFIG = z.looseObject({
  disabledExtensions: z.union([z.array(z.string()), z.record(z.string(), z.boolean())]).default([]),
});

/** The first of these `share/jupyter` directories that has JupyterLab. */
export function findJupyterLab(places: readonly string[]): string | undefined {
  return places.find((share) => existsSync(join(share, 'lab/static/index.html')));
}

/** The schema of one plugin's settings. */
export interface PluginSchema {
  id: string;
  version: string;
  schema: object;
}

/** The installed JupyterLab, with its extensions and the operator's configuration. */
export interface JupyterLabInstallation {
  share: string;
  version: string;
  /** file name of the script that starts JupyterLab in the browser, in `lab/static` */
  main: string;
  /** prebuilt extensions, as the page's configuration lists them */
  extensions: { name: string }[];
  /** the directory of each JupyterLab extension, by its name */
  folders: Map<string, string>;
  /** why other extensions are not served */
  warnings: string[];
  /** the operator's page_config.json, plus the plugins that installed extensions disable */
  pageConfig: { disabledExtensions: string[] };
  schemas: PluginSchema[];
  server: ServerExtensions;
  /** whether an extension in the page is known to need the extension server */
  needsServer: boolean;
  /** the directory of each language pack's messages, by its locale */
  languagePacks: Map<string, string>;
  /** the static files of Notebook 7 and the name of its first script, if it is installed */
  notebook: { folder: string; main: string } | undefined;
}

/**
 * Of the extensions in `places` that have the same name, the first that works is served.
 * @throws NbosError file-corrupt, format-version
 */
export async function readLabInstallation(
  share: string,
  places: readonly string[] = [share],
): Promise<JupyterLabInstallation> {
  const lab = join(share, 'lab');
  const { version } = (await readJsonFile(join(lab, 'static/package.json'), APPLICATION))
    .jupyterlab;
  const main = /\/(main\.\w+\.js)/.exec(
    await readFile(join(lab, 'static/index.html'), 'utf8'),
  )?.[1];
  if (!version.startsWith('4.') || main === undefined)
    throw new NbosError('format-version', `${lab} is JupyterLab ${version}`, 'Install version 4.');
  const overrides = await readJsonFile(join(lab, 'settings/overrides.json'), OVERRIDES);
  const configured = await readJsonFile(
    join(share, '../../etc/jupyter/labconfig/page_config.json'),
    PAGE_CONFIG,
  );
  const listed = configured.disabledExtensions;
  const disabled = Array.isArray(listed) ? listed : Object.keys(listed).filter((id) => listed[id]);
  const schemas = await schemasIn(lab, version, overrides);
  const extensions: JupyterLabInstallation['extensions'] = [];
  const folders = new Map<string, string>();
  const server = await findServerExtensions(places);
  const warnings = [...server.warnings];
  let needsServer = false;
  for (const place of new Set(places))
    for (const name of await packagesIn(join(place, 'labextensions'))) {
      if (name === EXTENSION_NAME || disabled.includes(name) || folders.has(name)) continue;
      const folder = join(place, 'labextensions', name);
      try {
        const manifest = await readManifest(folder, name, place === server.share);
        schemas.push(...(await schemasIn(folder, manifest.version, overrides)));
        extensions.push({ ...manifest.jupyterlab._build, name });
        disabled.push(...manifest.jupyterlab.disabledExtensions);
        folders.set(name, folder);
        needsServer ||= manifest.jupyterlab.discovery?.server !== undefined;
      } catch (error) {
        warnings.push(`the JupyterLab extension ${name} is skipped: ${(error as Error).message}`);
      }
    }
  const pageConfig = { ...configured, disabledExtensions: disabled };
  const packs = await findInPackages(places, 'jupyterlab_language_pack_*/locale/*/LC_MESSAGES');
  const languagePacks = new Map(packs.map((path) => [basename(dirname(path)), path]));
  // Notebook keeps its settings' schemas among JupyterLab's, so both must be in one environment.
  const [script] = await findInPackages([share], 'notebook/static/main.*.js');
  const notebook = script ? { folder: dirname(script), main: basename(script) } : undefined;
  const optional = { server, needsServer, languagePacks, notebook };
  return { share, version, main, extensions, folders, warnings, pageConfig, schemas, ...optional };
}

/** @throws NbosError file-corrupt, file-not-found, request-refused */
async function readManifest(
  folder: string,
  name: string,
  hasServer: boolean,
): Promise<z.infer<typeof EXTENSION>> {
  const unsupported = UNSUPPORTED_EXTENSIONS.find(({ frontEnds }) =>
    frontEnds.some((each) => each === name),
  );
  if (unsupported) throw new NbosError('request-refused', unsupported.why);
  const manifest = await readJsonFile(join(folder, 'package.json'), EXTENSION);
  const { _build, discovery } = manifest.jupyterlab;
  if (discovery?.server !== undefined && !hasServer)
    throw new NbosError(
      'request-refused',
      `${folder} needs a Jupyter Server extension, and none of that environment is loaded`,
    );
  if (!existsSync(join(folder, _build.load)))
    throw new NbosError('file-not-found', `${join(folder, _build.load)} is missing`);
  return manifest;
}

async function packagesIn(folder: string): Promise<string[]> {
  const names: string[] = [];
  for (const name of await readdir(folder).catch(() => []))
    if (name.startsWith('@'))
      names.push(...(await packagesIn(join(folder, name))).map((inner) => `${name}/${inner}`));
    else if (existsSync(join(folder, name, 'package.json'))) names.push(name);
  return names;
}

async function schemasIn(
  folder: string,
  version: string,
  overrides: z.infer<typeof OVERRIDES>,
): Promise<PluginSchema[]> {
  const files = await readdir(join(folder, 'schemas'), { recursive: true }).catch(() => []);
  const read = async (file: string): Promise<PluginSchema> => {
    const id = `${dirname(file)}:${basename(file, '.json')}`;
    const schema = await readJsonFile(join(folder, 'schemas', file), SCHEMA);
    for (const [name, value] of Object.entries(overrides[id] ?? {}))
      schema.properties[name] = { ...Object(schema.properties[name]), default: value };
    return { id, version, schema };
  };
  return Promise.all(files.filter((file) => file.endsWith('.json')).map(read));
}
