import { type GpuMemoryUse, gbText, memoryParts } from '../live/wire/gpu-memory.ts';

/** A bar for each GPU of a host: the memory that is running, idle, outside and free. */
export function GpuMemory({ gpus }: { gpus: readonly GpuMemoryUse[] | undefined }) {
  return (
    <>
      {gpus?.map((gpu, number) => {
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
