/**
 * What handlers leave for `settle`: which kernels, cells and hosts to look at. A mark says that
 * something may be possible now; `settle` reads the books again before it acts. Plain data.
 */
export interface Marks {
  /** something below was marked since `settle` last began to look */
  any: boolean;
  /** kernels that lack replicas, by session */
  readonly kernels: number[];
  /** cells that may start, or that wait for something else than before, by execution slot */
  readonly cells: number[];
  /** hosts on which GPUs came back */
  readonly hosts: number[];
  /** hosts whose pool of prewarmed containers may be too small */
  readonly pools: number[];
  /** claims on hosts shrank or their limit rose: replicas that found no host may find one … */
  claims: boolean;
  /** … and so may waiting cells for which a replica must move */
  moves: boolean;
  /** the number of hosts changed: work that waits may count on others, or ask for more */
  fleet: boolean;
  /** a scaling round is due */
  round: boolean;
  /** an idle host has got work, so the policy may want another */
  load: boolean;
}

interface Marked {
  readonly marks: Marks;
}

export function newMarks(): Marks {
  return {
    any: false,
    kernels: [],
    cells: [],
    hosts: [],
    pools: [],
    claims: false,
    moves: false,
    fleet: false,
    round: false,
    load: false,
  };
}

export function markKernel({ marks }: Marked, session: number): void {
  marks.any = true;
  marks.kernels.push(session);
}

export function markCell({ marks }: Marked, execution: number): void {
  marks.any = true;
  marks.cells.push(execution);
}

/** GPUs came back on the host. */
export function markHost({ marks }: Marked, host: number): void {
  marks.any = true;
  if (!marks.hosts.includes(host)) marks.hosts.push(host);
}

export function markPool({ marks }: Marked, host: number): void {
  marks.any = true;
  if (!marks.pools.includes(host)) marks.pools.push(host);
}

export function markClaims({ marks }: Marked): void {
  marks.any = true;
  marks.claims = true;
  marks.moves = true;
}

export function markFleet({ marks }: Marked): void {
  marks.any = true;
  marks.fleet = true;
}

export function markRound({ marks }: Marked): void {
  marks.any = true;
  marks.round = true;
}

/** Empties a list of marks and returns what was in it. */
export function takeMarks(list: number[]): readonly number[] {
  return list.length === 0 ? NONE : list.splice(0);
}

const NONE: readonly number[] = [];
