import { resolve } from 'node:path';
import { z } from 'zod';
import { GRANT_SECTION_SCHEMAS } from '../protocol/grants/account-and-dataset-settings.ts';
import {
  AGENT_SETTINGS,
  DOCKER_SETTING_DEFINITIONS,
  GATEWAY_SETTINGS,
  MULTI_HOST_SETTINGS,
  NONE_VALUE,
  type SettingKind,
  type SettingTable,
  SHARED_SETTINGS,
  siteFileKeyOf,
} from './settings.ts';

const TEXT = z.string().min(1);
const COUNT = z.int().min(0);

/** A Zod schema for each kind of setting. Relative paths are resolved against `folder`. */
function kindsAt(folder: string): Record<SettingKind, z.ZodType> {
  const path = TEXT.transform((text) => resolve(folder, text));
  const pathIf = (isPath: (text: string) => boolean): z.ZodType =>
    TEXT.transform((text) => (isPath(text) ? resolve(folder, text) : text));
  return {
    text: TEXT,
    optionalText: TEXT,
    url: z.url({ protocol: /^https?$/ }),
    store: TEXT.transform((url) =>
      url.replace(/^file:([^/].*)/, (_, rest: string) => `file:${resolve(folder, rest)}`),
    ),
    path,
    pathOrNone: pathIf((text) => text !== NONE_VALUE),
    nameOrPath: pathIf((text) => /\/|\.[cm]?[jt]s$/.test(text)),
    count: COUNT,
    positive: COUNT.min(1),
    port: COUNT.max(65_535),
    amount: z.number().min(0),
    switch: z.boolean(),
    texts: z.array(TEXT),
    paths: z.array(path),
    commaList: z.array(TEXT).transform((list) => list.flatMap((each) => each.split(','))),
  };
}

/** Schema of a site file, apart from its options. `folder` is the file's directory. */
export function siteSchema(folder: string) {
  const kinds = kindsAt(folder);
  const membersOf = (table: SettingTable): Record<string, z.ZodType> =>
    Object.fromEntries(
      Object.entries(table).flatMap(([name, row]) => {
        const member = siteFileKeyOf(name, row);
        const standard = row.default === undefined ? '' : ` (default ${row.default})`;
        return member ? [[member, kinds[row.kind].describe(row.meaning + standard)]] : [];
      }),
    );
  const section = (table: SettingTable) => z.strictObject(membersOf(table)).partial();
  return z
    .strictObject({
      $schema: TEXT,
      ...membersOf(SHARED_SETTINGS),
      docker: z
        .union([z.boolean(), section(DOCKER_SETTING_DEFINITIONS)])
        .describe(
          'to run kernels in containers, give `true` or an object with the `docker.*` settings',
        ),
      gateway: section({ ...GATEWAY_SETTINGS, ...MULTI_HOST_SETTINGS }),
      agents: section(AGENT_SETTINGS).refine(({ join }) => String(join) !== '', {
        path: ['join'],
        error: 'expected at least one HOST:PORT',
      }),
      ...GRANT_SECTION_SCHEMAS,
    })
    .partial();
}
