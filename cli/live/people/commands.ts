import { SEMESTER_DAYS } from '../../../live/api/people.ts';
import {
  type Arguments,
  addCommand,
  count,
  flag,
  type OptionTable,
  type Program,
  word,
} from '../../arguments.ts';

const NAMES: OptionTable = { names: { type: 'string', array: true, describe: 'names of users' } };
const FROM = {
  from: word('file with one name on each line, or CSV with a column "username"'),
  column: word('heading or number of the column of --from that has the user names'),
};
const DAYS = {
  days: count('days', 1, 'days for which the links work', { default: SEMESTER_DAYS }),
};

function action(name: 'addPeople' | 'renewPeople' | 'removePeople') {
  return async (given: Arguments): Promise<void> => (await import('./actions.ts'))[name](given);
}

/** Adds `add`, `renew` and `remove` to `nbos users`. */
export function addPeopleCommands(users: Program): Program {
  addCommand(
    users,
    'add [names..]',
    'add users, and print a sign-in link for each as CSV',
    {
      ...FROM,
      ...DAYS,
      'create-accounts': flag('as root on the server: also create missing Unix accounts'),
    },
    action('addPeople'),
    NAMES,
  );
  addCommand(
    users,
    'renew [names..]',
    'extend the sign-in links that these users have',
    { ...FROM, ...DAYS },
    action('renewPeople'),
    NAMES,
  );
  return addCommand(
    users,
    'remove [names..]',
    "end these users' tokens, logins, secrets, jobs, kernels and variables; their files stay",
    { ...FROM, 'keep-variables': flag('retain the variables, as after any shutdown') },
    action('removePeople'),
    NAMES,
  );
}
