import { QUOTA_DEFINITIONS } from '../../../live/protocol/api/quotas.ts';
import {
  addCommand,
  addCommandGroup,
  booleanOption,
  type CommandParser,
  type FlagTable,
  integerOption,
  numberOrStringOption,
  type ParsedArguments,
  stringOption,
} from '../../arguments.ts';
import { addPeopleCommands } from '../people/commands.ts';
import { SITE_FILE_FLAG } from '../setting-flags.ts';

const DATA = stringOption('data directory of the gateway (default ~/.local/share/nbos)');
const SERVED = stringOption('data directory of the gateway (default: that of the running one)');
const FILE: FlagTable = {
  file: { type: 'string', describe: 'the backup', demandOption: true },
};

/**
 * Adds the administration commands: `nbos backup | restore | gc | users | usage | quota | secret`.
 */
export function addMaintenanceCommands(program: CommandParser): void {
  const backup =
    (action: 'runBackupCommand' | 'runRestoreCommand') => async (given: ParsedArguments) =>
      (await import('./backup-actions.ts'))[action](given);
  addCommand(
    program,
    'backup <file>',
    "back up the gateway's keys, tokens, site file, certificate, and its records of hosts, kernels, quotas and jobs",
    { data: SERVED, config: SITE_FILE_FLAG },
    backup('runBackupCommand'),
    FILE,
  );
  addCommand(
    program,
    'restore <file>',
    "create a gateway's data directory from a backup",
    { data: DATA, replace: booleanOption('restore over existing data, which is moved aside') },
    backup('runRestoreCommand'),
    FILE,
  );
  addCommand(
    program,
    'gc',
    'free disk space: delete the saved variables of kernels that no longer exist, old logs, and the old data left by nbos restore --replace',
    {
      data: SERVED,
      config: SITE_FILE_FLAG,
      'dry-run': booleanOption('only list what would be removed'),
      'keep-days': integerOption('keep-days', 1, 'keep whatever changed within this many days', {
        default: '30',
      }),
    },
    async (given) => (await import('./gc-actions.ts')).collectGarbage(given),
  );
  addUserCommands(program);
  addSecretCommands(program);
}

function addSecretCommands(program: CommandParser): void {
  const secret =
    (action: 'setSecret' | 'listSecrets' | 'removeSecret') => async (given: ParsedArguments) =>
      (await import('../people/secret-actions.ts'))[action](given);
  const name: FlagTable = {
    name: {
      type: 'string',
      describe: 'name of the variable, such as HF_TOKEN',
      demandOption: true,
    },
  };
  addCommandGroup(
    program,
    'secret',
    'environment variables that only your kernels get',
    (group) => {
      const set = 'set a secret; its value is asked for, or read from a pipe';
      addCommand(group, 'set <name>', set, {}, secret('setSecret'), name);
      addCommand(group, 'list', 'list the names of your secrets', {}, secret('listSecrets'));
      return addCommand(
        group,
        'remove <name>',
        'remove a secret',
        {},
        secret('removeSecret'),
        name,
      );
    },
  );
}

function addUserCommands(program: CommandParser): void {
  const users =
    (action: 'listUsers' | 'changeQuota' | 'showUsage') => async (given: ParsedArguments) =>
      (await import('../people/user-actions.ts'))[action](given);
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
    { delete: stringOption('id or path of a notebook whose variables to delete; its file stays') },
    async (given) => (await import('../people/closed-notebook-actions.ts')).runClosedCommand(given),
  );
  addCommand(
    program,
    'usage',
    'show the GPU-hours of each user in each month, in UTC',
    {
      from: stringOption(
        'first day, month or year, such as 2026-11-23 or 2026-11 (default: the start)',
      ),
      to: stringOption('last day, month or year, which is included (default: today)'),
      csv: booleanOption('print CSV with the columns month, user and gpu_hours'),
    },
    users('showUsage'),
  );
  addCommand(
    program,
    'quota <name>',
    "set a user's quotas; the value 0 means unlimited, and `default` the site's limit",
    {
      ...Object.fromEntries(
        Object.values(QUOTA_DEFINITIONS).map((each) => [
          each.flag,
          numberOrStringOption(each.help),
        ]),
      ),
      weight: numberOrStringOption(
        "the user's relative share of the GPUs when users compete for them (others have 1)",
      ),
      priority: numberOrStringOption('users with a higher priority get GPUs first (others have 0)'),
    },
    users('changeQuota'),
    { name: { type: 'string', describe: 'name of the user', demandOption: true } },
  );
}
