import type { NamedClusterGpuUsage } from '../live/protocol/api/gpu-usage.ts';
import { GpuBars } from './gpu-bars.tsx';
import type { HostRow } from './host-and-notebook-rows.ts';

/** The dashboard's section on who is on the GPUs. */
export function GpuOccupancySection({
  hosts,
  usage,
}: {
  hosts: readonly HostRow[];
  usage: NamedClusterGpuUsage;
}) {
  const hasOutside = usage.gpus.some(({ holders }) => holders.at(-1)?.state === 'outside');
  return (
    <section aria-labelledby="cluster">
      <div class="title">
        <h2 id="cluster">Who is on the GPUs</h2>
        <ul class="legend">
          {['running', 'idle', 'waiting', ...(hasOutside ? ['outside'] : [])].map((state) => (
            <li key={state} data-state={state}>
              <i class={`holder ${state}`} />
            </li>
          ))}
        </ul>
      </div>
      <GpuBars hosts={hosts} usage={usage} canChoose />
    </section>
  );
}
