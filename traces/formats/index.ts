import type { TraceFormat } from './import-options.ts';
import type { Importer } from './importer.ts';
import { columns, JOB_IMPORTERS } from './jobs/importer.ts';
import { jupyterhub } from './jupyterhub.ts';
import { kubernetes } from './kubernetes.ts';
import { dcgm } from './metrics-alone.ts';
import { native } from './native.ts';
import { notebooks } from './notebooks/importer.ts';
import { openb } from './openb.ts';
import { pbs } from './pbs.ts';
import { philly } from './philly.ts';
import { raw } from './raw.ts';
import { recorder } from './recorded-cells.ts';
import { run } from './run.ts';
import { template } from './template.ts';

/** The importer for each supported trace format, by format name. */
export const IMPORTERS: Readonly<Record<TraceFormat, Importer>> = {
  native,
  run,
  template,
  raw,
  columns,
  kubernetes,
  jupyterhub,
  recorder,
  notebooks,
  dcgm,
  pbs,
  ...JOB_IMPORTERS,
  philly,
  openb,
};
