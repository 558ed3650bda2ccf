import { z } from 'zod';
import { NbosError } from '../../core/errors.ts';
import type { ContainerEngineClient } from '../agent/index.ts';

const INFO = z.object({
  CgroupVersion: z.string().default('1'),
  CgroupDriver: z.string().default(''),
  Driver: z.string().default(''),
  SecurityOptions: z.array(z.string()).nullish(),
  MemoryLimit: z.boolean().default(true),
  PidsLimit: z.boolean().default(true),
  CpuCfsQuota: z.boolean().default(true),
  Runtimes: z.record(z.string(), z.unknown()).nullish(),
  CDISpecDirs: z.array(z.string()).nullish(),
  DiscoveredDevices: z.array(z.object({ ID: z.string() })).nullish(),
  BuildahVersion: z.string().optional(),
  SystemTime: z.string().default(''),
});

/** The fields of `docker info` that the doctor's checks use. */
export type EngineInfo = z.infer<typeof INFO>;

/**
 * The container engine's `docker info`.
 * @throws NbosError engine-absent, engine-denied, engine-failed
 */
export async function fetchEngineInfo(engine: ContainerEngineClient): Promise<EngineInfo> {
  const answer = await engine.ask('what it is', (docker) => docker.info());
  const parsed = INFO.safeParse(answer);
  if (parsed.success) return parsed.data;
  throw new NbosError(
    'engine-failed',
    `container engine ${engine.place}: it describes itself in an unknown way`,
    'Name a Docker Engine.',
  );
}

/** Whether the engine can filter system calls. */
export function hasSeccomp({ SecurityOptions: options }: EngineInfo): boolean {
  return (options ?? []).some((option) => option.includes('seccomp'));
}
