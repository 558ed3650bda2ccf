import type { ContentsCell, ContentsNotebook } from '../../../../live/protocol/notebook/model.ts';

/** A code cell. With a count, it has run and has printed that count. */
export function cell(id: string, source = id, count: number | null = null): ContentsCell {
  const outputs =
    count === null ? [] : [{ output_type: 'stream', name: 'stdout', text: `${count}` }];
  return { id, cell_type: 'code', source, metadata: {}, outputs, execution_count: count };
}

export function notebook(cells: readonly ContentsCell[]): ContentsNotebook {
  return { cells: [...cells], metadata: {}, nbformat: 4, nbformat_minor: 5 };
}

export function withoutIds({ cells, ...rest }: ContentsNotebook): ContentsNotebook {
  return { ...rest, cells: cells.map(({ id: _, ...fields }) => fields), nbformat_minor: 4 };
}
