import { dirname, resolve } from 'node:path';
import { z } from 'zod';
import { OPTIONS, type PartialConfig } from '../../../core/config/options.ts';
import { suggestion } from '../../../core/config/suggest.ts';
import { NbosError } from '../../../core/errors.ts';
import { LIVE_OPTIONS } from '../../../live/options.ts';
import { parseConfig, readJson } from '../../../traces/files/config.ts';
import { flagSections, type SiteSettings, siteSchema } from './schema.ts';

/** The file of `--config`, checked. */
export interface Site {
  /** absolute */
  path: string;
  settings: SiteSettings;
  /** of the scheduler, and limits of a live system */
  options: PartialConfig;
  /** the file's content with absolute paths, which means the same on another machine */
  portable: Record<string, unknown>;
}

export const ALL_OPTIONS = { ...OPTIONS, ...LIVE_OPTIONS };

/** @throws NbosError file-not-found, file-corrupt, config-unknown-key, config-bad-value */
export function readSite(file: string): Site {
  const content = readJson(file);
  if (typeof content !== 'object' || content === null || Array.isArray(content))
    throw new NbosError('config-bad-value', `${file}: expected an object of options`);
  const path = resolve(file);
  const schema = siteSchema(dirname(path));
  const part = (isWanted: (key: string) => boolean) =>
    Object.fromEntries(Object.entries(content).filter(([key]) => isWanted(key)));
  const isOption = (key: string): boolean => Object.hasOwn(ALL_OPTIONS, key);
  const parsed = schema.safeParse(part((key) => !isOption(key)));
  if (!parsed.success) throw mistake(file, schema, parsed.error.issues[0]!);
  const settings = parsed.data;
  const withPaths = Object.entries(settings).filter(([key]) => key in flagSections(''));
  return {
    ...{ path, settings },
    options: parseConfig(part(isOption), file, ALL_OPTIONS),
    portable: { ...content, ...Object.fromEntries(withPaths) },
  };
}

function mistake(file: string, schema: z.ZodType, issue: z.core.$ZodIssue): NbosError {
  // Of `true` or an object, the object's complaint is the one that helps.
  const inner = issue.code === 'invalid_union' ? issue.errors.at(-1)?.[0] : undefined;
  if (inner !== undefined && (inner.path.length > 0 || inner.code === 'unrecognized_keys'))
    return mistake(file, schema, { ...inner, path: [...issue.path, ...inner.path] });
  const place = issue.path.join('.');
  if (issue.code === 'invalid_key')
    return mistake(file, schema, { ...issue.issues[0]!, path: issue.path });
  if (issue.code !== 'unrecognized_keys') {
    const message = issue.message.replace(/^Invalid input: /, '');
    return new NbosError('config-bad-value', `${file}: ${place}: ${message}`, SEE_REFERENCE);
  }
  const key = issue.keys[0]!;
  if (place !== '')
    return new NbosError(
      'config-unknown-key',
      `${file}: ${place}: unknown member "${key}"`,
      suggestion(key, Object.keys(membersAt(schema, issue.path)), SEE_REFERENCE),
    );
  const top = membersAt(schema, []);
  const home = Object.keys(top).find((name) => Object.hasOwn(membersAt(schema, [name]), key));
  const known = Object.keys({ ...top, ...ALL_OPTIONS });
  return new NbosError(
    'config-unknown-key',
    `${file}: unknown option "${key}"`,
    home === undefined
      ? suggestion(key, known, '`nbos config --defaults` lists them all.')
      : `It belongs in the section "${home}".`,
  );
}

const SEE_REFERENCE = 'docs/reference/site-file.md lists all settings.';

/** The members of the section at a path; none where there is no section. */
export function membersAt(
  schema: unknown,
  path: readonly PropertyKey[],
): Readonly<Record<string, z.ZodType>> {
  if (schema instanceof z.ZodOptional || schema instanceof z.ZodDefault)
    return membersAt(schema.unwrap(), path);
  if (schema instanceof z.ZodUnion) return membersAt(schema.options.at(-1), path);
  if (schema instanceof z.ZodRecord && path.length > 0)
    return membersAt(schema.valueType, path.slice(1));
  if (!(schema instanceof z.ZodObject)) return {};
  return path.length === 0 ? schema.shape : membersAt(schema.shape[String(path[0])], path.slice(1));
}
