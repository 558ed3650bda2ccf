import { type Check, warning } from '../finding.ts';

export const UNUSED_OPTIONS: Check = {
  name: 'options',
  applies: ({ unusedOptions = [] }) => unusedOptions.length > 0,
  run: async ({ unusedOptions = [] }) =>
    unusedOptions.map((found) => warning(found, 'Remove it from the site file.')),
};
