import { NbosError } from '../../../../core/errors.ts';
import type {
  EnvironmentSettings,
  GrantSettings,
} from '../../../protocol/grants/account-and-dataset-settings.ts';
import type {
  ContainerOverrides,
  HostPrewarmEnvironment,
} from '../../../protocol/grants/kernel-rights-and-secrets.ts';
import type { KernelSpec, KernelSpecs } from './service-interface.ts';

type Environments = NonNullable<GrantSettings['environments']>;

/** The command line that starts ipykernel with the environment's Python. */
export function ipykernelArgvOf({ python = 'python3' }: EnvironmentSettings): string[] {
  return [python, '-m', 'ipykernel_launcher', '-f', '{connection_file}'];
}

/** The environment's container settings; undefined if it has none. */
export function containerSettingsOf(
  environment: EnvironmentSettings,
): ContainerOverrides | undefined {
  const { image, cpus, memoryMb, shmMb, pids } = environment;
  const given = Object.entries({ image, cpus, memoryMb, shmMb, pids }).filter(
    ([, value]) => value !== undefined,
  );
  return given.length === 0 ? undefined : Object.fromEntries(given);
}

/** Converts environments to kernelspecs. One named python3 replaces the default kernelspec. */
export function environmentKernelSpecs(environments: Environments): KernelSpecs['specs'] {
  const specs = Object.entries(environments).map(([name, environment]) => {
    const { displayName = name, env, gpus, gpuType, image, prewarm } = environment;
    const spec = {
      argv: ipykernelArgvOf(environment),
      env,
      display_name: displayName,
      language: 'python',
      interrupt_mode: 'message',
      metadata: { debugger: true, nbos: { gpus, gpuType, image } },
    };
    return [name, { name, spec, folder: '', ...(image && { image }), environment: { prewarm } }];
  });
  return Object.fromEntries(specs);
}

/**
 * Converts the site's kernel environments to what hosts need to pull images and prewarm processes.
 */
export function environmentsForHosts(environments: Environments): HostPrewarmEnvironment[] {
  return Object.entries(environments).map(([spec, environment]) => {
    const { image, prewarm, env } = environment;
    return { spec, argv: ipykernelArgvOf(environment), env, prewarm, ...(image && { image }) };
  });
}

/**
 * The kernelspec for a client that has asked for `name` and for KERNEL_IMAGE, as clients of Jupyter
 * Enterprise Gateway do. Only the operator's images are started. @throws NbosError request-invalid
 */
export function specForImage({ specs, default: usual }: KernelSpecs, name: string, image = '') {
  if (image === '' || !Object.hasOwn(specs, name) || specs[name]!.image === image) return name;
  const all = Object.values(specs);
  const found = all.find((each) => each.image === image);
  // Clients name the default kernelspec when their user has chosen none, so in that case the
  // requested image selects the kernelspec.
  if (found !== undefined && (name === usual || name === 'python3')) return found.name;
  const images = [...new Set(all.flatMap((each) => each.image ?? []))];
  const offered = images.length === 0 ? 'Leave it out.' : `Offered are: ${images.join(', ')}.`;
  throw new NbosError(
    'request-invalid',
    `KERNEL_IMAGE: ${image.slice(0, 200)} is not the image of ${found ? name : 'any kernelspec'}`,
    found ? `Ask for the kernelspec ${found.name}.` : offered,
  );
}

/**
 * Adds a user's kernelspecs to the site's. A name of the site decides a kernel's image, so a user's
 * kernelspec of that name gets a suffix. Python kernels get the site's logos, not a user's files.
 */
export function withUserKernelSpecs(site: KernelSpecs, own: readonly KernelSpec[]): KernelSpecs {
  const specs = new Map(Object.entries(site.specs));
  const commandOf = (each?: KernelSpec): string => JSON.stringify(each?.spec['argv']);
  for (const each of own) {
    const namesake = specs.get(each.name);
    const same = [namesake, ...(each.name === 'venv' ? [specs.get('python3')] : [])];
    const name = namesake ? `${each.name}-own` : each.name;
    if (specs.has(name) || same.map(commandOf).includes(commandOf(each))) continue;
    const display_name = `${each.spec['display_name']}${namesake ? ' (yours)' : ''}`;
    const folder = each.spec['language'] === 'python' ? (specs.get('python3')?.folder ?? '') : '';
    specs.set(name, { ...each, name, folder, spec: { ...each.spec, display_name } });
  }
  return { default: site.default, specs: Object.fromEntries(specs) };
}
