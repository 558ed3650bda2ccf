import { join, parse } from 'node:path';
import { fileHeaders } from '../../contents/download.ts';
import type { UserFileAccess } from '../../contents/user-files.ts';
import { type ApiContext, HttpError, type Route } from '../../http/responses.ts';
import type { PythonToolRunner } from './python-tool-runner.ts';

/** As in Jupyter, a format is offered even if a program that it needs is missing. */
const FORMATS = {
  html: { output_mimetype: 'text/html' },
  slides: { output_mimetype: 'text/html' },
  markdown: { output_mimetype: 'text/markdown' },
  latex: { output_mimetype: 'text/latex' },
  pdf: { output_mimetype: 'application/pdf' },
  webpdf: { output_mimetype: 'application/pdf' },
  script: { output_mimetype: '' },
};

/** The routes behind JupyterLab's "Save and Export Notebook As". */
export function exportRoutes(tools: PythonToolRunner, files: UserFileAccess): Route[] {
  const convert = async (context: ApiContext): Promise<Response> => {
    const format = context.req.param('format')!;
    if (!Object.hasOwn(FORMATS, format))
      throw new HttpError(404, `The formats are ${Object.keys(FORMATS).join(', ')}`);
    const user = context.get('user');
    const { path, name, directory } = await (await files.of(user)).entry(
      context.req.param('path')!,
    );
    const { folder } = await files.locate({
      user,
      path,
      env: {},
      spec: '',
      name,
      type: '',
      id: '',
    });
    if (directory || folder.notice !== undefined)
      throw new HttpError(400, `${path} is no notebook that your kernels can read`);
    const sanitize = context.req.query('sanitize_html') === 'true';
    const result = await tools.run(context, 'nbconvert', {
      format,
      sanitize,
      path: join(folder.cwd, name),
    });
    const extension = /^\.[\w.]+/.exec(result.toString('latin1', 0, 16))?.[0] ?? '.txt';
    const content = new Uint8Array(result.subarray(result.indexOf('\n') + 1));
    return context.body(content, 200, fileHeaders(context, parse(name).name + extension));
  };
  return [
    { method: 'GET', path: '/api/nbconvert', handle: (context) => context.json(FORMATS) },
    {
      method: 'GET',
      path: '/nbconvert/:format/:path{.+}',
      handle: (context) =>
        tools.answer(context, 'The notebook was not exported', () => convert(context)),
    },
  ];
}
