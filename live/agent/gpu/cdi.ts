import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';

/** An engine's Container Device Interface (CDI) information. Absent before Docker 25. */
export interface EngineCdiInfo {
  /** Directories of CDI specifications. Empty while CDI is off, the default before Docker 28.2. */
  readonly CDISpecDirs?: readonly string[] | null | undefined;
  /** The CDI devices that the engine has found. Reported by Docker 28.2 and later. */
  readonly DiscoveredDevices?: readonly { readonly ID: string }[] | null | undefined;
}

const KIND = 'nvidia.com/gpu';

/** The NVIDIA devices that the engine knows by CDI: UUIDs, indexes and `all`. */
export async function cdiDevices(engine: EngineCdiInfo): Promise<ReadonlySet<string>> {
  const folders = engine.CDISpecDirs ?? [];
  const discovered = (engine.DiscoveredDevices ?? []).map(({ ID }) => ID.split('='));
  if (folders.length > 0 && discovered.length > 0)
    return new Set(discovered.flatMap(([kind, name]) => (kind === KIND && name ? [name] : [])));
  return new Set((await Promise.all(folders.map(devicesIn))).flat());
}

/**
 * CDI names of the GPUs, preferably by UUID because indexes can change. Undefined if any of the
 * GPUs is missing from `known`, the engine's CDI devices.
 */
export function cdiNames(
  gpus: readonly { readonly uuid: string; readonly index: number }[],
  known: ReadonlySet<string>,
): string[] | undefined {
  // Older versions of the NVIDIA Container Toolkit name GPUs only by index, not by UUID.
  const hasUuids = [...known].some((name) => name.startsWith('GPU-'));
  const names = gpus.map(({ uuid, index }) => (hasUuids ? uuid : String(index)));
  return names.every((name) => known.has(name))
    ? names.map((name) => `${KIND}=${name}`)
    : undefined;
}

async function devicesIn(folder: string): Promise<string[]> {
  const files = (await readdir(folder).catch(() => [])).filter((n) => /\.(ya?ml|json)$/.test(n));
  const texts = files.map((file) => readFile(join(folder, file), 'utf8').catch(() => ''));
  // These two patterns fit YAML and JSON alike. Only devices have a field `name`.
  return (await Promise.all(texts))
    .filter((text) => /\bkind"?:\s*"?nvidia\.com\/gpu["\s]/.test(text))
    .flatMap((text) => [...text.matchAll(/\bname"?:\s*"?([\w:-]+)/g)].map(([, name]) => name!));
}
