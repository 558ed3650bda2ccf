import { z } from 'zod';
import { code, joinEqualRows, page, table } from './markdown.ts';
import type { DescribedRoute } from './routes.ts';

export function httpPage(routes: readonly DescribedRoute[]): string {
  const sections = [...new Set(routes.map(({ section }) => section))];
  return page('HTTP API', [
    'Routes need a [token](../security.md#authentication), unless marked *open*; those marked ' +
      "*admin* need an administrator's. Errors are JSON: `{message, reason}`, often with " +
      '[`code`](errors.md) and `hint`. Success is 200 unless another status is shown. ' +
      'Requests for paths that are not listed here go to your Jupyter server extensions.',
    '[openapi.json](openapi.json) has the schemas of request bodies. Response types are defined ' +
      'in [admin-types.ts](../../live/protocol/api/admin-types.ts) and ' +
      '[workload-types.ts](../../live/protocol/api/workload-types.ts), and those of jobs in ' +
      '[job-types.ts](../../live/protocol/api/job-types.ts).',
    ...sections.flatMap((name) => [
      `## ${name}`,
      table(
        ['Route', 'Meaning'],
        joinEqualRows(routes.filter(({ section }) => section === name).map(rowOf)),
      ),
    ]),
  ]);
}

function rowOf(route: DescribedRoute): string[] {
  const { method, path, query, access, summary, status, returns } = route;
  const request = code(`${method} ${path}${query ? `?${query.join('&')}` : ''}`);
  const response = [status, returns && code(returns)].filter(Boolean).join(' ');
  return [
    access === 'user' ? request : `${request} _${access}_`,
    response === '' ? summary : `${summary} → ${response}`,
  ];
}

const ERROR = {
  type: 'object',
  required: ['message', 'reason'],
  properties: {
    message: { type: 'string' },
    reason: { type: ['string', 'null'] },
    code: { type: 'string' },
    kind: { type: 'string' },
    hint: { type: 'string' },
  },
};

export function openApi(routes: readonly DescribedRoute[], version: string): string {
  const paths: Record<string, Record<string, object>> = {};
  for (const route of routes)
    paths[route.path] = { ...paths[route.path], [route.method.toLowerCase()]: operationOf(route) };
  const document = {
    openapi: '3.1.0',
    info: { title: 'NotebookOS gateway', version },
    security: [{ bearer: [] }, { query: [] }],
    paths,
    components: {
      securitySchemes: {
        bearer: { type: 'http', scheme: 'bearer' },
        query: { type: 'apiKey', in: 'query', name: 'token' },
      },
      responses: {
        Error: { description: 'An error', content: { 'application/json': { schema: ERROR } } },
      },
    },
  };
  return `${JSON.stringify(document, null, 2)}\n`;
}

/** Members that are undefined are left out of the JSON. */
function operationOf(route: DescribedRoute): object {
  const { section, path, access, summary, status = 200, returns, body, query = [] } = route;
  const schema = { type: 'string' };
  const parameters = [
    ...[...path.matchAll(/\{(\w+)\}/g)].map(([, name]) => ({
      name,
      in: 'path',
      required: true,
      schema,
    })),
    ...query.map((name) => ({ name, in: 'query', schema })),
  ];
  return {
    tags: [section],
    summary,
    description: access === 'admin' ? "Needs an administrator's token." : undefined,
    security: access === 'open' ? [] : undefined,
    parameters: parameters.length > 0 ? parameters : undefined,
    requestBody: body === undefined ? undefined : { content: contentOf(body) },
    responses: {
      [status]: { description: returns === undefined ? summary : `JSON of type ${returns}` },
      default: { $ref: '#/components/responses/Error' },
    },
  };
}

function contentOf(body: z.ZodType | string): object {
  if (typeof body === 'string') return { [body]: {} };
  const { $schema: _dialect, ...schema } = z.toJSONSchema(body, { io: 'input' });
  return { 'application/json': { schema } };
}
