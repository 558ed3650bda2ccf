import { type DoctorCheck, warningResult } from '../finding.ts';

export const UNUSED_OPTIONS_CHECK: DoctorCheck = {
  name: 'options',
  applies: ({ unusedOptions = [] }) => unusedOptions.length > 0,
  run: async ({ unusedOptions = [] }) =>
    unusedOptions.map((found) => warningResult(found, 'Remove it from the site file.')),
};
