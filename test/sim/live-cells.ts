import type { CellSubmitted } from '../../core/events.ts';
import { ZERO_RESOURCES } from '../../core/state/resources.ts';
import type { SimulationEngine } from '../../sim/engine.ts';

/** Adds to simulated cells what only a live gateway says of them. */
export function markCells(
  engine: SimulationEngine,
  fieldsOf: (cell: CellSubmitted) => Partial<CellSubmitted>,
): void {
  const dispatch = engine.dispatch.bind(engine);
  engine.dispatch = (event) =>
    dispatch(event.kind === 'cell-submitted' ? { ...event, ...fieldsOf(event) } : event);
}

/** As under `--take-gpus auto`: a cell starts without GPUs, and its host hands it back for some. */
export function takeGpusOnDemand(engine: SimulationEngine): void {
  const needs = new Map<string, CellSubmitted['need']>();
  markCells(engine, ({ session, cell, need, wholeGpus }) => {
    if (wholeGpus || need.gpuMillis !== 1000) return {};
    needs.set(`${session}/${cell}`, need);
    return { need: ZERO_RESOURCES };
  });
  const { cluster, core } = engine;
  const perform = cluster.perform.bind(cluster);
  cluster.perform = (effect, now) => {
    if (effect.kind === 'execute' && needs.has(`${effect.session}/${effect.cell}`))
      cluster.yieldNext.set(effect.session, 1);
    perform(effect, now);
  };
  const dispatch = engine.dispatch.bind(engine);
  engine.dispatch = (event) => {
    if (event.kind !== 'execution-yielded') return dispatch(event);
    const { session, cell, ticket } = core.state.executions.slots[event.execution]!;
    const need = ticket === event.ticket ? needs.get(`${session}/${cell}`) : undefined;
    if (need !== undefined) needs.delete(`${session}/${cell}`);
    dispatch({ ...event, ...(need && { needs: { session, cell, need } }) });
  };
}
