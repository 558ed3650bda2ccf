import type { NewerDefaults } from '../../api/admin-types.ts';
import { type Check, ok, warning } from '../finding.ts';

/** The changes that newer defaults would make, and how to adopt them, in an operator's words. */
export function newerDefaultsText({ current, newest, changes }: NewerDefaults): {
  heading: string;
  changes: string[];
  advice: string;
} {
  return {
    heading: `this site has the defaults of ${current}; those of ${newest} would change`,
    changes: changes.map(
      ({ name, from, to, effect }) => `${name} from ${from} to ${to} (${effect})`,
    ),
    advice:
      `To adopt them, set gateway.defaults to ${newest} in the site file, and restart the gateway. ` +
      `Without a site file, restart it with --defaults ${newest}. What you have set yourself stays.`,
  };
}

export const DEFAULTS: Check = {
  name: 'defaults',
  applies: ({ olderDefaults }) => olderDefaults !== undefined,
  async run({ olderDefaults }) {
    const { newer, isChosen } = olderDefaults!();
    if (newer === undefined) return [];
    const { heading, changes, advice } = newerDefaultsText(newer);
    const found = `${heading} ${changes.join(', ')}`;
    const toKeep = `To keep the present ones without this warning, name ${newer.current} there.`;
    return [isChosen ? ok(found) : warning(found, `${advice} ${toKeep}`)];
  },
};
