import { tmpdir } from 'node:os';
import { DEFAULT_DOCKER_SETTINGS } from '../../../live/agent/container/docker-settings.ts';
import {
  ContainerEngineClient,
  createEngineClient,
} from '../../../live/agent/container/engine-client.ts';
import { CHECKS, runDoctorChecks } from '../../../live/doctor/doctor.ts';
import type { DoctorFinding } from '../../../live/doctor/finding.ts';
import type { HostUnderCheck } from '../../../live/doctor/host-under-check.ts';

/** A host of which nothing but what `more` says is looked at. */
export function subjectWith(more: Partial<HostUnderCheck>): HostUnderCheck {
  return {
    engine: undefined,
    docker: undefined,
    workspace: tmpdir(),
    data: tmpdir(),
    store: '',
    join: undefined,
    keys: undefined,
    gateway: undefined,
    ports: [],
    python: '',
    env: process.env,
    ...more,
  };
}

/** An engine and containers of it as `nbos doctor --docker` has them. */
export function withEngine(
  address: string,
  docker = DEFAULT_DOCKER_SETTINGS,
): Partial<HostUnderCheck> {
  return { engine: createEngineClient(address, {}), docker };
}

/** What the checks of these names find. */
export function findingsOf(subject: HostUnderCheck, ...names: string[]): Promise<DoctorFinding[]> {
  const checks = CHECKS.filter(({ name }) => names.includes(name));
  return runDoctorChecks(subject, () => undefined, { checks });
}

/** An engine whose every call fails as the system does with that code. */
export function failingEngine(place: string, code: string): ContainerEngineClient {
  const engine = new ContainerEngineClient(place, { socketPath: '/nowhere' });
  const fail = (): Promise<never> =>
    Promise.reject(Object.assign(new Error(`connect ${code} ${place}`), { code }));
  engine.docker.version = fail as never;
  engine.docker.info = fail as never;
  return engine;
}
