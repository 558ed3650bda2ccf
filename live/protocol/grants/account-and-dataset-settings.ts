import { isAbsolute, normalize } from 'node:path';
import { z } from 'zod';
import {
  MAX_DOCKER_UID_OR_GID,
  MIN_KERNEL_UID,
  RESERVED_VARIABLES,
  VARIABLE_NAME_PATTERN,
} from './kernel-rights-and-secrets.ts';

/**
 * This file has the schemas of the site file's `accounts`, `environments` and `datasets` sections.
 * docs/users.md explains them.
 */

const ID = z.int().min(1).max(MAX_DOCKER_UID_OR_GID);
const TEXT = z.string().regex(/^[^\0]+$/, 'expected a non-empty string');
const NAME = z
  .string()
  .regex(/^[a-z0-9][a-z0-9_.-]{0,62}$/, 'expected a name of a-z, 0-9, "_", "." and "-"');
/**
 * Valid Unix account names. Strict, because a name is also a folder name and a `getent` argument.
 */
export const ACCOUNT_NAME_PATTERN = /^[^\s\0/\\:.-][^\s\0/\\:]{0,254}$/;
const ACCOUNT = z.string().regex(ACCOUNT_NAME_PATTERN, 'expected the name of a Unix account');
const VARIABLE = z
  .string()
  .regex(VARIABLE_NAME_PATTERN, 'expected the name of an environment variable')
  .refine((name) => !RESERVED_VARIABLES.test(name), 'this variable is reserved for NotebookOS');
const PATH = TEXT.refine(isAbsolute, 'expected an absolute path').overwrite((path) =>
  normalize(path).replace(/(?<=.)\/$/, ''),
);

const NUMBERS = z.strictObject({
  name: ACCOUNT.optional(),
  uid: ID,
  gid: ID,
  groups: z.array(ID).default([]),
});

export const ACCOUNTS_SCHEMA = z.strictObject({
  from: z
    .enum(['system', 'claims', 'table'])
    .default('system')
    .describe(
      "how to find the Unix account of a user who is not in `accounts.users`: `system` (default) looks up the user's name, `claims` reads the user's OpenID login, and `table` refuses the user",
    ),
  domain: TEXT.optional().describe('with `example.org`, ann@example.org has the account `ann`'),
  claims: z
    .strictObject({
      uid: TEXT.default('uidNumber'),
      gid: TEXT.default('gidNumber'),
      groups: TEXT.optional(),
    })
    .prefault({})
    .describe(
      'the OpenID claims that hold `uid` (default `uidNumber`), `gid` (`gidNumber`) and `groups` (none)',
    ),
  users: z
    .record(TEXT, z.union([ACCOUNT, NUMBERS]))
    .default({})
    .describe(
      'maps each user name to a Unix account, given as an account name or as an object `{"uid", "gid", "groups", "name"}`',
    ),
  minUid: ID.min(MIN_KERNEL_UID)
    .default(1000)
    .describe('accounts with a uid below this number are refused (default 1000)'),
  minGid: ID.default(1000).describe(
    'kernels do not get groups with a gid below this number (default 1000)',
  ),
  systemGroups: z
    .array(ID)
    .default([100])
    .describe(
      'gids of groups that kernels get although they are below `minGid` (default: only gid 100, the group `users`)',
    ),
  allowNologin: z
    .boolean()
    .optional()
    .describe('admit accounts whose shell is `nologin` or `false`'),
  localLogin: z
    .boolean()
    .optional()
    .describe(
      "admit every account that runs `nbos login` on the gateway's machine; switching it on needs a restart",
    ),
  gatewayUser: ACCOUNT.optional().describe(
    'whom the gateway runs as (default `nbos`, else `nobody`)',
  ),
});

const ENVIRONMENT = z
  .strictObject({
    displayName: TEXT.optional().describe('the name that users see'),
    image: z
      .string()
      .regex(/^\w[\w.:/@[\]-]*$/, 'expected the name of an image')
      .optional()
      .describe("container image of the environment's kernels"),
    python: PATH.optional().describe('the interpreter on the hosts, or in the image'),
    env: z
      .record(VARIABLE, z.string().regex(/^[^\0]*$/))
      .default({})
      .describe('environment variables, which every user can read'),
    gpus: z
      .number()
      .min(0)
      .max(1024)
      .optional()
      .describe('number of GPUs for a cell that does not ask for a number'),
    gpuType: TEXT.optional().describe(
      'type or least memory of the GPUs that its cells get, such as A100 or 40GB',
    ),
    cpus: z.number().positive().optional().describe('most CPUs that a kernel may use'),
    memoryMb: z.int().min(16).optional().describe('memory limit of a kernel, in MB'),
    shmMb: z.int().min(1).optional().describe('shared memory of a kernel, in MB'),
    pids: z.int().min(16).optional().describe('most processes and threads of a kernel'),
    prewarm: z
      .int()
      .min(0)
      .max(32)
      .default(1)
      .describe('kernel processes that each host starts in advance (default 1)'),
  })
  .refine(({ image, python }) => (image ?? python) !== undefined, 'expected "image" or "python"');

const DATASET = z.strictObject({
  path: PATH.describe('directory of the data set, the same on all hosts'),
  writable: z.boolean().default(false).describe('containers may write in the data set'),
  users: z
    .array(TEXT)
    .optional()
    .describe('users who get the data set; without `users` and `groups`, everybody'),
  groups: z
    .array(z.union([ID, TEXT]))
    .optional()
    .describe('Unix groups whose members get the data set'),
  variable: VARIABLE.optional().describe(
    "an environment variable that is set to the data set's path, such as `HF_HOME`",
  ),
});

export const GRANT_SECTION_SCHEMAS = {
  accounts: z
    .union([z.literal(false), ACCOUNTS_SCHEMA])
    .optional()
    .describe(
      'kernels run as [Unix accounts](../users.md#unix-accounts); `false` switches Unix accounts off',
    ),
  environments: z
    .record(NAME, ENVIRONMENT)
    .optional()
    .describe(
      '[container images and Python installations](../users.md#environments) that users can choose for their kernels, as an object with one key per environment',
    ),
  datasets: z
    .record(NAME, DATASET)
    .optional()
    .describe(
      '[directories that are made available to kernels](../users.md#data-sets-and-caches), as an object with one key per data set',
    ),
};

/** The site file's `accounts` section: how NotebookOS users map to Unix accounts. */
export type AccountSettings = z.output<typeof ACCOUNTS_SCHEMA>;
/** A kernel environment that users can choose: an image or Python, with variables and resources. */
export type EnvironmentSettings = z.output<typeof ENVIRONMENT>;
/** A data set in the site file: its directory, and the users and groups whose kernels get it. */
export type DatasetSettings = z.output<typeof DATASET>;

/** The site file's sections that decide a kernel's Unix account, software and data sets. */
export interface GrantSettings {
  /** how users map to Unix accounts; if omitted, all kernels run as one Unix user */
  accounts?: AccountSettings | undefined;
  environments?: Record<string, EnvironmentSettings> | undefined;
  datasets?: Record<string, DatasetSettings> | undefined;
}
