import { findJupyterLab, readLabInstallation } from '../../gateway/index.ts';
import { type DoctorCheck, okResult, warningResult } from '../finding.ts';

/** Lists the Jupyter Server extensions that users get, and says why others are left out. */
export const JUPYTER_EXTENSIONS_CHECK: DoctorCheck = {
  name: 'extensions',
  applies: ({ labPlaces }) => labPlaces !== undefined,
  async run({ labPlaces, docker }) {
    const share = findJupyterLab(labPlaces!.lab);
    if (share === undefined) return [];
    const { server, warnings } = await readLabInstallation(share, [
      ...labPlaces!.extensions,
      share,
    ]);
    const where = docker ? `, which the image ${docker.image} must have too` : '';
    const loaded = okResult(`${server.python}: ${server.modules.join(', ')}${where}`);
    return [
      ...(server.modules.length > 0 ? [loaded] : []),
      ...warnings.map((found) => warningResult(found, 'JupyterLab works without it.')),
    ];
  },
};
