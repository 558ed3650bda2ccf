import { dcgmImporter } from './gpu-metrics-importer.ts';
import type { TraceFormat } from './import-options.ts';
import type { Importer } from './importer.ts';
import { columnsImporter, JOB_IMPORTERS } from './jobs/importer.ts';
import { jupyterhubImporter } from './jupyterhub.ts';
import { kubernetesImporter } from './kubernetes.ts';
import { nativeImporter } from './native.ts';
import { notebooksImporter } from './notebooks/importer.ts';
import { openbImporter } from './openb.ts';
import { pbsImporter } from './pbs.ts';
import { phillyImporter } from './philly.ts';
import { rawSamplesImporter } from './raw-gpu-samples-importer.ts';
import { recorderImporter } from './recorder-log-importer.ts';
import { runFolderImporter } from './run-folder-importer.ts';
import { templateImporter } from './workload-json.ts';

/** The importer for each supported trace format, by format name. */
export const IMPORTERS: Readonly<Record<TraceFormat, Importer>> = {
  native: nativeImporter,
  run: runFolderImporter,
  template: templateImporter,
  raw: rawSamplesImporter,
  columns: columnsImporter,
  kubernetes: kubernetesImporter,
  jupyterhub: jupyterhubImporter,
  recorder: recorderImporter,
  notebooks: notebooksImporter,
  dcgm: dcgmImporter,
  pbs: pbsImporter,
  ...JOB_IMPORTERS,
  philly: phillyImporter,
  openb: openbImporter,
};
