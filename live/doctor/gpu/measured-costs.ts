import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { z } from 'zod';
import type { PartialConfig } from '../../../core/config/options.ts';
import { stateFile } from '../../gateway/index.ts';

const MS = z.int().min(0).exactOptional();
const SPEED = z.number().min(0.01).exactOptional();
/** The options by which the scheduler weighs parking, moving and waiting against each other. */
const COSTS = z.object({
  parkMs: MS,
  unparkMs: MS,
  processEndMs: MS,
  rebuildMs: MS,
  parkGbPerS: SPEED,
  unparkGbPerS: SPEED,
  hostToDeviceGbPerS: SPEED,
  deviceToHostGbPerS: SPEED,
  storeWriteMbPerS: z.number().min(1).exactOptional(),
});
const STORED = z.object({ v: z.literal(1), costs: COSTS });

type Warn = (fields: object) => void;

function costsFile(data: string, warn: Warn) {
  return stateFile(join(data, 'gpu-costs.json'), STORED, warn);
}

/** Stores what a complete trial has measured. Returns false if the numbers are implausible. */
export async function recordCosts(data: string, measured: object): Promise<boolean> {
  const costs = COSTS.safeParse(measured).data;
  if (costs === undefined) return false;
  await mkdir(data, { recursive: true, mode: 0o700 });
  costsFile(data, () => undefined).write({ v: 1, costs });
  return true;
}

/** The costs that `nbos doctor --gpu` last measured for this data directory. */
export function readMeasuredCosts(data: string, warn: Warn): PartialConfig {
  return costsFile(data, warn).read()?.costs ?? {};
}
