import { QUOTAS } from '../../live/api/quotas.ts';
import {
  type Arguments,
  addCommand,
  addGroup,
  count,
  flag,
  numberOrWord,
  type OptionTable,
  type Program,
  word,
} from '../arguments.ts';
import { addPeopleCommands } from './people/commands.ts';
import { SITE_FLAG } from './settings/flags.ts';

const DATA = word('data directory of the gateway (default ~/.local/share/nbos)');
const SERVED = word('data directory of the gateway (default: that of the running one)');
const FILE: OptionTable = {
  file: { type: 'string', describe: 'the backup', demandOption: true },
};

/**
 * Adds the administration commands: `nbos backup | restore | gc | users | usage | quota | secret`.
 */
export function addUpkeepCommands(program: Program): void {
  const backup = (action: 'backUp' | 'restore') => async (given: Arguments) =>
    (await import('./backup-actions.ts'))[action](given);
  addCommand(
    program,
    'backup <file>',
    "back up the gateway's keys, tokens, site file, certificate and lists",
    { data: SERVED, config: SITE_FLAG },
    backup('backUp'),
    FILE,
  );
  addCommand(
    program,
    'restore <file>',
    "create a gateway's data directory from a backup",
    { data: DATA, replace: flag('restore over existing data, which is moved aside') },
    backup('restore'),
    FILE,
  );
  addCommand(
    program,
    'gc',
    'collect garbage: stray kernels in the store, old logs, data that a restore replaced',
    {
      data: SERVED,
      config: SITE_FLAG,
      'dry-run': flag('only list what would be removed'),
      'keep-days': count('keep-days', 1, 'keep whatever changed within this many days', {
        default: '30',
      }),
    },
    async (given) => (await import('./gc-actions.ts')).collectGarbage(given),
  );
  addUserCommands(program);
  addSecretCommands(program);
}

function addSecretCommands(program: Program): void {
  const secret =
    (action: 'setSecret' | 'listSecrets' | 'removeSecret') => async (given: Arguments) =>
      (await import('./secret-actions.ts'))[action](given);
  const name: OptionTable = {
    name: {
      type: 'string',
      describe: 'name of the variable, such as HF_TOKEN',
      demandOption: true,
    },
  };
  addGroup(program, 'secret', 'environment variables that only your kernels get', (group) => {
    const set = 'set a secret; its value is asked for, or read from a pipe';
    addCommand(group, 'set <name>', set, {}, secret('setSecret'), name);
    addCommand(group, 'list', 'list the names of your secrets', {}, secret('listSecrets'));
    return addCommand(group, 'remove <name>', 'remove a secret', {}, secret('removeSecret'), name);
  });
}

function addUserCommands(program: Program): void {
  const users = (action: 'listUsers' | 'changeQuota' | 'showUsage') => async (given: Arguments) =>
    (await import('./user-actions.ts'))[action](given);
  program.command(
    'users',
    'list users with their usage and quotas, or add and remove users',
    addPeopleCommands,
    users('listUsers'),
  );
  addCommand(
    program,
    'closed',
    'list the closed notebooks whose variables still take disk space',
    { delete: word('id or path of a notebook whose variables to delete; its file stays') },
    async (given) => (await import('./people/closed-actions.ts')).showClosed(given),
  );
  addCommand(
    program,
    'usage',
    'show the GPU-hours of each user in each month, in UTC',
    {
      from: word('first day, month or year, such as 2026-11-23 or 2026-11 (default: the start)'),
      to: word('last day, month or year, which is included (default: today)'),
      csv: flag('print CSV with the columns month, user and gpu_hours'),
    },
    users('showUsage'),
  );
  addCommand(
    program,
    'quota <name>',
    "set a user's quotas (0: unlimited; default: the general limit)",
    {
      ...Object.fromEntries(
        Object.values(QUOTAS).map((each) => [each.flag, numberOrWord(each.help)]),
      ),
      weight: numberOrWord('share of the GPUs when users take turns (others have 1)'),
      priority: numberOrWord('a higher number gets its turn first (others have 0)'),
    },
    users('changeQuota'),
    { name: { type: 'string', describe: 'name of the user', demandOption: true } },
  );
}
