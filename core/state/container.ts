/**
 * A container serves as a replica of a kernel, runs one execution, or belongs to the prewarm pool.
 */
export type ContainerRole = 'replica' | 'execution' | 'pool';

/** The scheduler's record of one container on a host. Plain data. */
export interface Container {
  readonly id: number;
  readonly host: number;
  role: ContainerRole;
  state: 'starting' | 'ready';
  /** id of the session that the container serves; -1 while the container is in the prewarm pool */
  session: number;
  /**
   * index in `executions.slots` of the execution that the container was started for; -1 for none
   */
  execution: number;
  /** index of the kernel replica that the container holds or will hold; -1 for none */
  replica: number;
  /** id of the session whose cell last ran in this container; -1 for none */
  lastSession: number;
}

export function newContainer(id: number, host: number, role: ContainerRole): Container {
  return {
    id,
    host,
    role,
    state: 'starting',
    session: -1,
    execution: -1,
    replica: -1,
    lastSession: -1,
  };
}
