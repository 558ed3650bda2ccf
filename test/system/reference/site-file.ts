import { z } from 'zod';
import { ALL_OPTIONS, sectionSchemasAt } from '../../../live/site/site-file.ts';
import { siteSchema } from '../../../live/site/site-file-schema.ts';
import { optionSchemaOf } from '../../../util/config/config-schema.ts';
import { code, page, table } from './markdown.ts';

function jsonSchemaOf(schema: z.ZodType): Record<string, unknown> {
  const { $schema: _, ...rest } = z.toJSONSchema(schema, { io: 'input', unrepresentable: 'any' });
  return rest;
}

/** The settings below `path` that have a description. */
export function settingRows(path: readonly string[] = []): { path: string[]; meaning: string }[] {
  return Object.entries(sectionSchemasAt(siteSchema(''), path)).flatMap(([name, member]) => {
    const meaning = jsonSchemaOf(member)['description'];
    const own = meaning === undefined ? [] : [{ path: [...path, name], meaning: String(meaning) }];
    const isByName = jsonSchemaOf(member)['propertyNames'] !== undefined;
    return [...own, ...settingRows([...path, name, ...(isByName ? ['NAME'] : [])])];
  });
}

export function sitePage(): string {
  return page('The site file', [
    'The JSON file of `--config` [describes a site](setups.md#a-gateway-on-its-own-machine). The file holds ' +
      'the settings in the table below. You can also set any [option](options.md), such as `maxCellMs`, as a top-level key of the site file. Most settings also have ' +
      "a flag of the same name (`--tls-cert` for `tlsCert`), which overrides the file. Relative paths start at the file's directory. " +
      'For an editor, set `$schema` to the path of [site.schema.json](site.schema.json).',
    table(
      ['Setting', 'Meaning'],
      settingRows().map(({ path, meaning }) => [code(path.join('.')), meaning]),
    ),
  ]);
}

/** One line for each member, so that a change of one is one line of a diff. */
export function siteJsonSchema(): string {
  const options = Object.entries(ALL_OPTIONS).map(([name, option]) => {
    // Times may be written like "30s".
    const duration = option.unit === 'ms' && { type: ['number', 'string'] };
    return [
      name,
      { ...jsonSchemaOf(optionSchemaOf(option)), ...duration, description: option.meaning },
    ];
  });
  const settings = Object.entries(jsonSchemaOf(siteSchema(''))['properties'] as object);
  const members = [...settings, ...options].map(
    ([name, schema]) => `${JSON.stringify(name)}: ${JSON.stringify(schema)}`,
  );
  const head =
    '"$schema": "https://json-schema.org/draft/2020-12/schema", "title": "NotebookOS site file", ' +
    '"type": "object", "additionalProperties": false';
  return `{${head}, "properties": {\n${members.join(',\n')}\n}}\n`;
}
