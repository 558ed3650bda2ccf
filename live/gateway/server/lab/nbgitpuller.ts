import { html } from 'hono/html';
import type { UserFileAccess } from '../../contents/user-files.ts';
import { NBGITPULLER_PATHS } from '../../http/lab-paths.ts';
import { type ApiContext, HttpError, type Route } from '../../http/responses.ts';
import { renderPlainPage } from '../openid/pages.ts';
import type { PythonToolRunner } from './python-tool-runner.ts';

/** Only ASCII, so that no name can imitate another. Git's other transports can run commands. */
const REPOSITORY = /^((https?|git|file):\/\/(?![^/]*@)|ssh:\/\/\w|\w+@\w[\w.-]*:|\/)[!-~]{1,500}$/;
const BRANCH = /^(\w[\w./+@-]{0,200})?$/;
/** A hidden folder such as .ssh or .ipython would make the repository's files act by themselves. */
const FOLDER_NAME = /^[\p{L}\p{N}_][\p{L}\p{N}_ .+-]*$/u;
/** Shells and interpreters search these folders, so a file there could replace a command. */
const SEARCHED_FOLDER = /(^|\/)(s?bin|condabin|site-packages|node_modules)(\/|$)/i;
const FAILURE = 'The course was not fetched';
const MAX_FOLDER_CHARS = 200;
const OPENED = /^\/?(?:(?:lab|doc|retro)\/)?(?:tree|notebooks|edit)\/([^?#]*)/;

interface Course {
  repo: string;
  branch: string;
  /** where the copy goes, and what is opened then, both below the user's directory */
  folder: string;
  opened: string;
}

/**
 * Reads the query of a link from nbgitpuller's generator.
 * @throws HttpError 400
 */
export function parseNbgitpullerLink(query: Record<string, string | undefined>): Course {
  const given = Object.entries(query).map(([name, value]) => [name.toLowerCase(), value] as const);
  const {
    repo = '',
    branch = '',
    urlpath = '',
    subpath = '',
    targetpath,
  } = Object.fromEntries(given);
  const wrong = (what: string) =>
    new HttpError(400, `This link has ${what}. Ask its author for another.`);
  if (!REPOSITORY.test(repo))
    throw wrong('no "repo" such as https://example.org/course, without a password');
  if (!BRANCH.test(branch)) throw wrong('a "branch" that is no name of a branch');
  const named = OPENED.exec(urlpath)?.[1];
  const last = repo.split(/[/:]/).findLast(Boolean) ?? '';
  const usual = named?.split('/')[0] === last ? last : last.replace(/\.git$/, '');
  const folder = targetpath?.replace(/\/$/, '') || usual;
  if (
    folder.length > MAX_FOLDER_CHARS ||
    !folder.split('/').every((name) => FOLDER_NAME.test(name))
  )
    throw wrong('a target that is no visible folder in your directory');
  if (SEARCHED_FOLDER.test(folder))
    throw wrong(`the target "${folder}", where its files could replace your commands`);
  const opened = named ?? `${folder}/${subpath}`;
  if (opened.split('/').includes('..')) throw wrong('a path that leaves your directory');
  return { repo, branch, folder, opened };
}

/** Any site can open a link, so only the confirmation's POST fetches anything. */
export function nbgitpullerRoutes(tools: PythonToolRunner, files: UserFileAccess): Route[] {
  const confirm = async (context: ApiContext): Promise<Response> => {
    const { repo, branch, folder } = parseNbgitpullerLink(context.req.query());
    const content = html`<p>This link copies</p>
      <pre>${repo}${branch && ` (branch ${branch})`}</pre>
      <p>into your folder <b>${folder}</b>. If you have it already, it is updated,
        and your own changes stay.</p>
      <p class="help">Continue only if you trust its authors: code that you run from it
        can read and change your files.</p>
      <form method="post">
        <p><button>Fetch and open</button> <a href="${context.get('basePath')}/lab">Cancel</a></p>
      </form>`;
    return renderPlainPage(context, 200, 'Get the course material', content);
  };
  const pull = async (context: ApiContext): Promise<Response> => {
    const { opened, ...course } = parseNbgitpullerLink(context.req.query());
    await tools.run(context, 'nbgitpuller', course);
    const { home } = await files.of(context.get('user'));
    const names = [home, ...opened.split('/')].filter(Boolean);
    return context.redirect(`/lab/tree/${names.map(encodeURIComponent).join('/')}`, 303);
  };
  return NBGITPULLER_PATHS.flatMap((path): Route[] => [
    {
      method: 'GET',
      path,
      handle: (context) => tools.answer(context, FAILURE, () => confirm(context)),
    },
    {
      method: 'POST',
      path,
      handle: (context) => tools.answer(context, FAILURE, () => pull(context)),
    },
  ]);
}
