import { DEFAULT_SIGN_IN_LINK_DAYS } from '../../../live/protocol/api/sign-in-links-and-csv.ts';
import {
  addCommand,
  booleanOption,
  type CommandParser,
  type FlagTable,
  integerOption,
  type ParsedArguments,
  stringOption,
} from '../../arguments.ts';

const NAMES: FlagTable = { names: { type: 'string', array: true, describe: 'names of users' } };
const FROM = {
  from: stringOption('file with one name on each line, or CSV with a column "username"'),
  column: stringOption('heading or number of the column of --from that has the user names'),
};
const DAYS = {
  days: integerOption('days', 1, "days for which the users' sign-in links are valid", {
    default: DEFAULT_SIGN_IN_LINK_DAYS,
  }),
};

function action(name: 'addPeople' | 'renewSignInLinks' | 'removePeople') {
  return async (given: ParsedArguments): Promise<void> =>
    (await import('./actions.ts'))[name](given);
}

/** Adds `add`, `renew` and `remove` to `nbos users`. */
export function addPeopleCommands(users: CommandParser): CommandParser {
  addCommand(
    users,
    'add [names..]',
    'add users, and print a sign-in link for each as CSV',
    {
      ...FROM,
      ...DAYS,
      'create-accounts': booleanOption('as root on the server: also create missing Unix accounts'),
    },
    action('addPeople'),
    NAMES,
  );
  addCommand(
    users,
    'renew [names..]',
    "extend the validity of the named users' sign-in links",
    { ...FROM, ...DAYS },
    action('renewSignInLinks'),
    NAMES,
  );
  return addCommand(
    users,
    'remove [names..]',
    "end the named users' tokens, logins, secrets, jobs, kernels and variables; their files stay",
    {
      ...FROM,
      'keep-variables': booleanOption(
        "keep the users' saved variables, as after an ordinary shutdown of their kernels",
      ),
    },
    action('removePeople'),
    NAMES,
  );
}
