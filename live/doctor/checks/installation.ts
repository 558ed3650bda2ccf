import { type DoctorCheck, okResult, warningResult } from '../finding.ts';

/** Checks that a server of `nbos install` has everything that the installer sets up today. */
export const INSTALLATION_CHECK: DoctorCheck = {
  name: 'installation',
  applies: ({ installationLacks }) => installationLacks !== undefined,
  async run({ installationLacks = [] }) {
    if (installationLacks.length === 0)
      return [okResult('the machine has all settings of nbos install')];
    return installationLacks.map((lack) =>
      warningResult(lack, 'Run sudo nbos install again. It keeps your settings, and ends no cell.'),
    );
  },
};
