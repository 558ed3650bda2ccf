import { shellQuote } from '../../core/config/shell-quote.ts';
import { NbosError } from '../../core/errors.ts';
import { RowError } from '../tables/row-errors.ts';

/** Resources whose size in GPUs only the site knows, such as Slurm's gres/shard. */

const ENTRY = /^([^=]+)(?:=(\d*\.?\d+)(?:\/(\d+))?)?$/;
const SUGGESTS_GPU = /gpu|shard|mps|mig|resourceClaims/i;
/** Absorbs the floating-point error of a product such as 3 × 1/3. */
const EPSILON = 1e-6;

/** The value of --gpu-tres: how many GPUs one unit of each named resource is. */
export class GpusPerResourceUnit {
  readonly #gpusPerUnit = new Map<string, number>();

  /** @throws NbosError config-bad-value */
  constructor(flag: string) {
    for (const entry of flag.split(',').filter(Boolean)) {
      const [, name, amount = 1, divisor = 1] = ENTRY.exec(entry.trim()) ?? [];
      const gpus = Number(amount) / Number(divisor);
      if (name === undefined || !Number.isFinite(gpus))
        throw new NbosError(
          'config-bad-value',
          `--gpu-tres: found "${entry}"; expected a resource, or a resource and its size in GPUs`,
          'For example: --gpu-tres 1001, or --gpu-tres gres/shard=1/8,gres/scratch=0',
        );
      this.#gpusPerUnit.set(withoutGres(name), gpus);
    }
  }

  /** Whether the user has identified a GPU resource by its Slurm id, as in `--gpu-tres 1001`. */
  get hasIds(): boolean {
    return [...this.#gpusPerUnit.keys()].some((name) => /^\d+$/.test(name));
  }

  /** GPUs in one unit of the resource; undefined if --gpu-tres does not name it. */
  gpusPerUnit(name: string): number | undefined {
    return this.#gpusPerUnit.get(withoutGres(name));
  }
}

/** Slurm writes one resource as `gres/shard`, `gres:shard` or `shard`, depending on the column. */
function withoutGres(name: string): string {
  return name.replace(/^gres[/:]/, '');
}

/** Rounds down to thousandths, but not to 0, so that all parts of a GPU fit on one GPU. */
export function roundToThousandths(gpus: number): number {
  return gpus > 0 ? Math.max(1, Math.floor(gpus * 1_000 + EPSILON)) / 1_000 : gpus;
}

/**
 * Whether the unknown resource `name` could change the demand of a job with `gpus` known GPUs.
 * Beside GPUs, a resource with an unrelated name is taken for a disk, a network or a licence.
 */
export function mayBeGpu(name: string, gpus: number): boolean {
  return gpus === 0 || SUGGESTS_GPU.test(name);
}

/** The error for a resource that may be a GPU, or a part of one. */
export function unknownResourceError(name: string, where: string): RowError {
  const shown = name.slice(0, 80);
  const flag = (size: string): string => `--gpu-tres ${shellQuote(`${shown}=${size}`)}`;
  const what = `"${shown}" may be a GPU or a part of one, and its size is unknown`;
  return new RowError(
    'trace-bad-value',
    where,
    what,
    what,
    `Say what one unit is: ${flag('1/8')} for an eighth of a GPU, or ${flag('0')} for no GPU.`,
  );
}
