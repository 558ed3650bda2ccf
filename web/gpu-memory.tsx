import type { HostStatus } from '../live/api/admin-types.ts';
import { type GpuMemoryUse, gbText, memoryParts } from '../live/wire/gpu-memory.ts';

const CLOSED = { taken: ['running', 'taken, and not shared'], excluded: ['outside', 'out of use'] };

/**
 * A bar for each GPU of a host: the memory that is running, idle, outside and free. With `use`, the
 * bar of a GPU that no further cell can get is full, however much memory it has left.
 */
export function GpuMemory({
  gpus,
  use = [],
}: {
  gpus: readonly GpuMemoryUse[] | undefined;
  use?: HostStatus['gpuUse'];
}) {
  return (
    <>
      {gpus?.map((gpu, number) => {
        const kind = use[number];
        if (kind === 'taken' || kind === 'excluded')
          return (
            <div class="gpu-memory" key={number}>
              <div aria-hidden="true" data-part={CLOSED[kind][0]} />
              <small>
                GPU {number}: {CLOSED[kind][1]}
              </small>
            </div>
          );
        const parts = memoryParts(gpu).filter(({ name, mb }) => mb > 0 || name === 'free');
        return (
          <div class="gpu-memory" key={number}>
            <div aria-hidden="true">
              {parts.map(({ name, mb }) => (
                <i key={name} data-part={name} style={{ flexGrow: mb }} />
              ))}
            </div>
            <small>
              GPU {number}:
              {parts.map(({ name, mb }) => (
                <span key={name}>
                  {' '}
                  <i data-part={name} /> {gbText(mb)} {name}
                </span>
              ))}
              {gpu.whyWhole && `. Never shared: ${gpu.whyWhole}`}
            </small>
          </div>
        );
      })}
    </>
  );
}
