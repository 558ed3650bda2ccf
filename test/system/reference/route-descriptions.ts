import { z } from 'zod';
import * as contents from '../../../live/gateway/contents/routes.ts';
import { FORK_REQUEST_SCHEMA } from '../../../live/gateway/control/kernel-actions/notebook-requests.ts';
import {
  LAB_PAGE_ROUTE_PATHS,
  NOTEBOOK_PAGE_ROUTE_PATHS,
} from '../../../live/gateway/http/lab-paths.ts';
import { HTTP_LIMITS } from '../../../live/gateway/http/limits.ts';
import { JOB_REQUEST_SCHEMA } from '../../../live/gateway/jobs/job-record.ts';
import { JOB_INPUT_BODY } from '../../../live/gateway/jobs/routes.ts';
import * as admin from '../../../live/gateway/server/api/admin-routes.ts';
import { CLASS_LIST_BODY } from '../../../live/gateway/server/api/class-list-route.ts';
import * as kernels from '../../../live/gateway/server/api/kernel-routes.ts';
import { SET_SECRET_BODY } from '../../../live/gateway/server/api/secret-routes.ts';
import * as sessions from '../../../live/gateway/server/api/sessions.ts';
import {
  newTokenBodySchema,
  RELEASE_NAME_BODY,
  renewTokenBodySchema,
} from '../../../live/gateway/server/api/token-routes.ts';
import * as usage from '../../../live/gateway/server/api/usage-routes.ts';
import { LAB_WORKSPACE_SCHEMA } from '../../../live/gateway/server/lab/preferences.ts';
import { SAVE_SETTING_BODY } from '../../../live/gateway/server/lab/routes.ts';
import { NEW_TERMINAL_BODY } from '../../../live/gateway/server/lab/terminals.ts';
import * as workloads from '../../../live/gateway/workloads/routes.ts';
import { LOGIN_REQUEST_SCHEMA } from '../../../live/protocol/grants/unix-login-proof.ts';
import { JOIN_REQUEST_SCHEMA } from '../../../live/protocol/keys/invitation.ts';

export interface RouteDescription {
  readonly summary: string;
  /** The usual status. Default: 200. */
  readonly status?: number;
  /** The TypeScript type of a JSON response. */
  readonly returns?: string;
  /** The schema with which the route checks its JSON body, or the media type of another body. */
  readonly body?: z.ZodType | string;
  readonly query?: readonly string[];
}

type Descriptions = Readonly<Record<string, RouteDescription>>;

const READ_QUERY = ['type', 'format', 'content', 'hash', 'merge'];
const COURSE_QUERY = ['repo', 'branch', 'urlpath', 'subpath', 'targetpath'];
const NOT_FOR_ROOT = 'Refused, because the root of the workspace cannot be changed';

const JUPYTER: Descriptions = {
  'GET /api': { summary: 'API and gateway versions' },
  'GET /api/status': { summary: 'Activity of your kernels' },
  'GET /api/me': { summary: 'Your identity', query: ['permissions'] },
  'POST /api/security/csp-report': {
    summary: "Accept a browser's Content-Security-Policy report, and discard it",
    status: 204,
  },
  'GET /api/kernelspecs': {
    summary: 'List kernelspecs, including your own environments in and above the directory `near`',
    query: ['near'],
  },
  'GET /api/kernelspecs/{name}': { summary: 'One kernelspec' },
  'GET /kernelspecs/{name}/{file}': { summary: "A kernelspec's resource, such as its logo" },
  'GET /api/kernels': { summary: 'List kernels' },
  'POST /api/kernels': {
    summary: "Start a kernel, or get back the notebook's existing one",
    status: 201,
    body: kernels.CREATE_KERNEL_BODY,
  },
  'GET /api/kernels/{id}': { summary: 'One kernel' },
  'DELETE /api/kernels/{id}': {
    summary:
      "Shut a kernel down, unless an unfinished cell is marked to keep running, as with `# nbos: detach`. `stop` shuts it down in any case. `final` does the same, and deletes its variables. `gone` reports that the client has exited, so a notebook's kernel stays up if any cell is unfinished. `successor=TEXT`, sent with `final`, passes the kernel's `%gpus` setting to a new kernel that you create with the same `successor`",
    status: 204,
    query: ['final', 'stop', 'gone', 'successor'],
  },
  'POST /api/kernels/{id}/interrupt': {
    summary:
      'Interrupt a kernel. Send `may_shut_down` if this may be the interrupt that Jupyter sends just before a shutdown. If a cell is marked to keep running (`# nbos: detach`), the gateway then waits 1.5 s, and interrupts only if the client is still connected',
    status: 204,
    query: ['may_shut_down'],
  },
  'POST /nbos/kernels/{id}/forward': {
    summary: 'Open, read, write or close a forwarded connection to a port of your own kernel',
    body: admin.PORT_FORWARD_BODY,
  },
  'POST /nbos/kernels/join': {
    summary:
      "Get a notebook's kernel, even if another client uses it; it is reopened or started if need be",
    status: 201,
    body: kernels.CREATE_KERNEL_BODY,
  },
  'POST /nbos/kernels/{id}/cells/{message}/interrupt': {
    summary: 'Interrupt this cell, or withdraw it if it waits behind another',
    status: 204,
  },
  'POST /nbos/kernels/{id}/rename': {
    summary: "Set the path of the kernel's notebook",
    status: 204,
    body: kernels.RENAME_NOTEBOOK_BODY,
  },
  'POST /api/kernels/{id}/restart': {
    summary:
      'Restart a kernel without its variables; the state `restarting` means that the restart is not finished',
  },
  'GET /api/kernels/{id}/channels': {
    summary:
      'WebSocket, with or without the subprotocol `v1.kernel.websocket.jupyter.org`. ' +
      'With `reconnect`, a restarted gateway sends the outputs that its predecessor did not deliver',
    status: 101,
    query: ['session_id', 'reconnect'],
  },
  'GET /api/sessions': { summary: 'List your sessions' },
  'POST /api/sessions': {
    summary: 'Open a session',
    status: 201,
    body: sessions.CREATE_SESSION_BODY,
  },
  'GET /api/sessions/{session}': { summary: 'One session' },
  'PATCH /api/sessions/{session}': {
    summary: "Change a session's path or kernel",
    body: sessions.PATCH_SESSION_BODY,
  },
  'DELETE /api/sessions/{session}': {
    summary: 'Close a session, and shut its kernel down',
    status: 204,
  },
  'GET /api/contents': { summary: "List the workspace's root", query: READ_QUERY },
  'POST /api/contents': {
    summary: 'Create a file or folder in the root of the workspace, or copy one there',
    status: 201,
    body: contents.NEW_FILE_BODY,
  },
  'PUT /api/contents': { summary: NOT_FOR_ROOT, status: 403 },
  'PATCH /api/contents': { summary: NOT_FOR_ROOT, status: 403 },
  'DELETE /api/contents': { summary: NOT_FOR_ROOT, status: 400 },
  'GET /api/contents/{path}': {
    summary:
      'Read a file, list a directory, or list `FILE/checkpoints`; `whole=1` adds hidden files and modes',
    query: [...READ_QUERY, 'whole'],
  },
  'POST /api/contents/{path}': {
    summary:
      'Create or copy a file or folder in a directory; also serves `FILE/checkpoints[/ID]` and `FILE/trust`',
    status: 201,
    body: contents.NEW_FILE_BODY,
  },
  'PUT /api/contents/{path}': {
    summary: 'Save a file, whole or in chunks; status 201 if the file is new',
    query: ['whole'],
    body: contents.SAVE_FILE_BODY.extend({ content: z.unknown().optional() }),
  },
  'PATCH /api/contents/{path}': {
    summary: 'Rename a file or directory',
    body: contents.RENAME_FILE_BODY,
  },
  'DELETE /api/contents/{path}': {
    summary: 'Delete a file, a directory or `FILE/checkpoints/ID`',
    status: 204,
  },
  'GET /files/{path}': {
    summary:
      'Download a file of any size, or a `Range` of it; a browser shows web pages in a sandbox',
    query: ['download', 'whole'],
  },
  'GET /nbos/archives/{path}': { summary: 'Download a directory as .tar.gz' },
};

const SYSTEM: Descriptions = {
  'GET /healthz': { summary: 'Health check; 503 while starting, draining or on standby' },
  'GET /metrics': { summary: 'Prometheus metrics' },
  'GET /nbos/settings': {
    summary: 'The settings in force, their origins, and warnings',
    returns: 'EffectiveSettings',
  },
  'GET /nbos/status': { summary: 'Hosts, and the kernels you may see', returns: 'SystemStatus' },
  'POST /nbos/join': {
    summary: "Exchange a new host's invitation for its keys and the site file",
    body: JOIN_REQUEST_SCHEMA,
  },
  'POST /nbos/hosts/{id}/drain': {
    summary: 'Take a host out of service; kernels that would lose something by moving stay',
    returns: 'HostStatus',
  },
  'POST /nbos/hosts/{id}/enable': {
    summary: 'Return a drained host to service',
    returns: 'HostStatus',
  },
  'POST /nbos/hosts/{id}/revoke': { summary: "Revoke the host's key", returns: 'HostStatus' },
  'POST /nbos/faults': {
    summary: 'Inject a fault; needs `--enable-faults`',
    status: 204,
    body: admin.INJECT_FAULT_BODY,
  },
  'POST /nbos/workspace': {
    summary: 'Test which hosts share the workspace, by having them look for a marker file',
    returns: 'HostSight[]',
    body: admin.WORKSPACE_MARKER_BODY,
  },
  'POST /nbos/hosts/{id}/remove': {
    summary: 'Revoke a host that no kernel needs, and take it off the list',
    returns: 'HostStatus',
  },
  'POST /nbos/compare-hosts': {
    summary: "Compare the hosts' accounts and packages now",
    returns: 'HostStatus[]',
  },
  'POST /nbos/resume-renting': { summary: 'Rent machines again after repeated failures' },
  'POST /nbos/drain': { summary: 'Refuse new kernels and wait for running cells' },
  'GET /nbos/journal': { summary: "The scheduler's whole journal of events, as NDJSON" },
  'GET /nbos/stream': {
    summary: "The journal as server-sent events, without other users' names",
    query: ['from'],
  },
  'GET /nbos/parts': {
    summary: "List the files (parts) of the scheduler's event journal, oldest first",
  },
  'GET /nbos/parts/{part}': {
    summary: "One file (part) of the scheduler's event journal, as NDJSON",
  },
};

const KERNELS: Descriptions = {
  'GET /nbos/kernels': {
    summary: 'Ids of all kernels, including closed ones whose variables are kept',
  },
  'GET /nbos/kernels/{id}/cells': { summary: 'Recent cells', returns: 'CellRecord[]' },
  'GET /nbos/kernels/{id}/cells/{message}': {
    summary: "A cell's nbformat outputs, by message id or `last`",
  },
  'GET /nbos/kernels/{id}/log': { summary: 'Recent outputs as text' },
  'POST /nbos/kernels/{id}/migrate': {
    summary: "Move one of the kernel's replicas to another host; 409 if refused",
    returns: 'MigrateAnswer',
    body: admin.MIGRATE_BODY,
  },
  'POST /nbos/kernels/{id}/fork': {
    summary: 'Give a copy of the notebook a kernel with the same variables',
    status: 201,
    body: FORK_REQUEST_SCHEMA,
  },
  'POST /nbos/kernels/{id}/sleep': {
    summary:
      "Hibernate a kernel, and wait for that; 409 if refused. With `Prefer: respond-async`, returns 202 at once; the kernel's status shows the progress in `hibernation`",
    status: 204,
    body: admin.HIBERNATE_BODY,
  },
  'POST /nbos/idle-kernels': {
    summary:
      "Hibernate or shut down those of the listed kernels that are still idle; the status's `idleBatch` has the progress",
    status: 202,
    returns: 'IdleBatchStatus',
    body: admin.IDLE_BATCH_BODY,
  },
  'POST /nbos/kernels/{id}/stop-waiting': {
    summary:
      "Stop waiting for a kernel's lost host, and continue from the older variables in the store",
    returns: 'RecoverAnswer',
  },
  'POST /nbos/kernels/{id}/recover': {
    summary: 'Recover a kernel from a surviving replica or from the store',
    returns: 'RecoverAnswer',
    body: admin.RECOVER_BODY,
  },
};

const USERS: Descriptions = {
  'POST /nbos/class-list': {
    summary: 'Read the user names of a class list, without adding them',
    body: CLASS_LIST_BODY,
  },
  'GET /nbos/tokens': { summary: 'List tokens', returns: 'TokenRecord[]' },
  'POST /nbos/tokens': {
    summary: 'Create a token',
    status: 201,
    returns: 'TokenRecord',
    body: newTokenBodySchema(HTTP_LIMITS),
  },
  'DELETE /nbos/tokens/{name}': {
    summary: 'Revoke one token, or remove a user',
    status: 204,
    query: ['label', 'keepKernels'],
  },
  'GET /nbos/interventions': {
    summary: "What administrators have done to users' notebooks and jobs",
  },
  'GET /nbos/site-changes': { summary: 'What administrators have changed about people and hosts' },
  'GET /nbos/closed': { summary: 'Closed notebooks whose variables are retained' },
  'DELETE /nbos/closed/{id}': { summary: "Delete a closed notebook's variables", status: 204 },
  'POST /nbos/tokens/{name}/renew': {
    summary: 'Extend the lifetime of a token',
    body: renewTokenBodySchema(HTTP_LIMITS),
  },
  'POST /nbos/tokens/{name}/release': {
    summary: 'Remove a user and free the name',
    status: 204,
    body: RELEASE_NAME_BODY,
  },
  'POST /': {
    summary: 'Log a browser in with the field `token`',
    body: 'application/x-www-form-urlencoded',
    status: 303,
  },
  'POST /nbos/sign-out': { summary: 'End your login, and delete the cookie', status: 303 },
  'GET /nbos/usage': {
    summary: "Your GPU-hours by month; everyone's for admins",
    returns: 'MonthlyUsage[]',
    query: ['from', 'to'],
  },
  'GET /nbos/users': { summary: "Your usage; everyone's for admins", returns: 'UserUsage[]' },
  'PUT /nbos/users/{name}': {
    summary: 'Set quotas; null restores the default',
    returns: 'UserUsage',
    body: usage.CHANGE_QUOTA_BODY,
  },
  'GET /nbos/machine': {
    summary: "An `id` by which `nbos run` tells whether it is on the gateway's machine",
  },
  'GET /nbos/jobs': { summary: 'List jobs', returns: 'JobStatus[]' },
  'POST /nbos/jobs': {
    summary:
      "Submit a job. `folder` identifies the client's working directory by inode and birth time, so that the server can warn if the job will run in a different directory",
    query: ['folder'],
    status: 201,
    returns: 'JobStatus',
    body: JOB_REQUEST_SCHEMA,
  },
  'GET /nbos/jobs/{id}': { summary: 'One job', returns: 'JobStatus' },
  'GET /nbos/jobs/{id}/log': {
    summary:
      "A page of a job's output; `wait` waits up to 3 s for more, and `last` gives the log's last bytes",
    returns: 'JobLogPage',
    query: ['from', 'wait', 'last'],
  },
  'POST /nbos/jobs/{id}/interrupt': { summary: 'Send SIGINT to a job', returns: 'JobStatus' },
  'POST /nbos/jobs/{id}/cancel': { summary: 'Cancel a job', returns: 'JobStatus' },
  'POST /nbos/jobs/{id}/release': {
    summary: 'Start a job that was put on hold when a backup was restored',
    returns: 'JobStatus',
  },
  'POST /nbos/jobs/{id}/input': {
    summary:
      'Send input to your job. If the response has `taken: false`, the job could not accept the input yet, so send the same request again',
    body: JOB_INPUT_BODY,
  },
  'GET /nbos/secrets': { summary: 'Names of your secrets', returns: 'SecretRecord[]' },
  'PUT /nbos/secrets/{name}': {
    summary: 'Set a secret',
    returns: 'SecretRecord',
    body: SET_SECRET_BODY,
  },
  'DELETE /nbos/secrets/{name}': { summary: 'Remove a secret', status: 204 },
  'GET /nbos/sign-in': { summary: 'Start an OpenID login', status: 303 },
  'POST /nbos/login': {
    summary: 'Get a sign-in link by proving that you own a Unix account',
    body: LOGIN_REQUEST_SCHEMA,
  },
  'GET /nbos/sign-in/callback': { summary: 'Finish an OpenID login', status: 303 },
  'GET /nbos/account': { summary: 'The form in which OpenID users manage their tokens' },
  'POST /nbos/account': {
    summary: 'Create a token for an OpenID user, from the form on the account page',
    body: 'application/x-www-form-urlencoded',
  },
};

const REPLAYS: Descriptions = {
  'GET /nbos/workloads': { summary: 'List replays', returns: 'Workload[]' },
  'POST /nbos/workloads': {
    summary: 'Start a replay',
    status: 201,
    returns: 'Workload',
    body: workloads.START_WORKLOAD_BODY,
  },
  'GET /nbos/workloads/{name}': {
    summary: 'One replay, with the timeline of each session',
    returns: 'Workload',
  },
  'GET /nbos/workloads/{name}/files/{file}': {
    summary: "Download a finished replay's report or one of its CSV files",
  },
  'PATCH /nbos/workloads/{name}': {
    summary: 'Pause or stop a replay, or change its speed',
    returns: 'Workload',
    body: workloads.CHANGE_WORKLOAD_BODY,
  },
  'DELETE /nbos/workloads/{name}': { summary: 'Delete a finished replay', status: 204 },
  'POST /nbos/workloads/{name}/report': {
    summary:
      'The process that runs a replay posts its progress here. The answer tells that process how fast to run, and whether to pause or stop',
    returns: 'PlayerOrders',
    body: workloads.PLAYER_REPORT_BODY,
  },
  'GET /nbos/traces': { summary: 'List traces', returns: 'TraceFile[]' },
  'GET /nbos/traces/{name}/check': { summary: 'Check a trace', returns: 'TraceCheck' },
  'PUT /nbos/traces/{name}': {
    query: ['columns'],
    summary: 'Upload a trace; 422 if unusable',
    status: 201,
    returns: 'TraceCheck',
    body: 'application/octet-stream',
  },
  'POST /nbos/traces/{name}': {
    summary: 'Synthesise a trace',
    status: 201,
    returns: 'TraceCheck',
    body: workloads.SYNTHETIC_TRACE_BODY,
  },
};

const DASHBOARD: Descriptions = {
  'GET /': { summary: 'The dashboard, or instructions for clients other than browsers' },
  'GET /favicon.ico': { summary: 'An empty answer, because there is no icon', status: 204 },
  'GET /web/page.js': { summary: "The dashboard's script" },
  'GET /web/worker.js': { summary: "The dashboard's web worker" },
  'GET /web/page.css': { summary: "The dashboard's style sheet" },
  'GET /web/policy.js': { summary: "The operator's own policy, if any" },
};

const LAB: Descriptions = {
  ...Object.fromEntries(
    LAB_PAGE_ROUTE_PATHS.map((path) => path.replaceAll(/:(\w+)(\{.*\})?/g, '{$1}')).map((path) => [
      `GET ${path}`,
      { summary: "JupyterLab's page" },
    ]),
  ),
  'GET /logout': { summary: 'A page with a button that signs out' },
  ...Object.fromEntries(
    NOTEBOOK_PAGE_ROUTE_PATHS.map((path) => [
      `GET ${path.replace(/:path.*/, '{path}')}`,
      { summary: "Notebook 7's page, or a redirect to JupyterLab" },
    ]),
  ),
  'GET /static/notebook/{file}': { summary: "Notebook 7's files" },
  'GET /lab/static/{file}': { summary: "JupyterLab's files" },
  'GET /lab/extensions/{file}': { summary: "The files of the operator's extensions" },
  'GET /lab/api/themes/{file}': { summary: 'The files of themes' },
  'GET /lab/api/settings': {
    summary: 'The schemas of all JupyterLab plugins, with your settings',
    query: ['ids_only'],
  },
  'GET /lab/api/settings/{id}': { summary: "One plugin's schema, with your settings" },
  'PUT /lab/api/settings/{id}': {
    summary: 'Save your settings',
    status: 204,
    body: SAVE_SETTING_BODY,
  },
  'GET /lab/api/workspaces': { summary: 'Your workspaces' },
  'GET /lab/api/workspaces/{id}': { summary: 'One workspace' },
  'PUT /lab/api/workspaces/{id}': {
    summary: 'Save a workspace',
    status: 204,
    body: LAB_WORKSPACE_SCHEMA,
  },
  'DELETE /lab/api/workspaces/{id}': { summary: 'Delete a workspace', status: 204 },
  'GET /lab/api/translations': { summary: 'The installed language packs' },
  'GET /lab/api/translations/{locale}': { summary: "One language pack's texts" },
  'GET /api/config/{section}': {
    summary: "Jupyter's front-end configuration, which is always empty",
  },
  'GET /api/nbconvert': { summary: 'The formats for exports' },
  'GET /nbconvert/{format}/{path}': {
    summary: 'Export a notebook',
    query: ['download', 'sanitize_html'],
  },
  'GET /git-pull': { summary: 'Ask to confirm an nbgitpuller link', query: COURSE_QUERY },
  'POST /git-pull': {
    summary: 'Fetch or update the repository of an nbgitpuller link',
    query: COURSE_QUERY,
    status: 303,
  },
  'GET /hub/user-redirect/git-pull': {
    summary: 'Ask to confirm an nbgitpuller link that was written for JupyterHub',
    query: COURSE_QUERY,
  },
  'POST /hub/user-redirect/git-pull': {
    summary:
      'Fetch or update the repository of an nbgitpuller link that was written for JupyterHub',
    query: COURSE_QUERY,
    status: 303,
  },
  'GET /hub/user-redirect': { summary: 'Redirect to JupyterLab', status: 302 },
  'GET /hub/user-redirect/{path}': {
    summary: "Redirect JupyterHub's `lab/tree/PATH` to your own file, or `proxy/PORT/` to your app",
    status: 302,
  },
  'GET /nbos/apps': { summary: 'The ports on which your processes listen' },
  'GET /proxy/{path}': {
    summary: "Redirect `/proxy/PORT/…` to your web app, in the apps' origin",
    status: 307,
  },
  'GET /nbos/apps/ticket': {
    summary: "Carry a browser's login over to the origin of users' web apps",
    query: ['state', 'path'],
    status: 303,
  },
  'GET /lsp/status': { summary: 'Your language servers, if jupyterlab-lsp is installed' },
  'GET /nbos/extensions': {
    summary: 'List the problems that keep your Jupyter server extensions from working',
  },
  'GET /api/terminals': { summary: 'Your terminals' },
  'POST /api/terminals': {
    summary: 'Open a terminal; connect to `/terminals/websocket/NAME`',
    body: NEW_TERMINAL_BODY,
  },
  'GET /api/terminals/{name}': { summary: 'One terminal' },
  'DELETE /api/terminals/{name}': { summary: 'End a terminal', status: 204 },
  'GET /nbos/trash': { summary: 'Your deleted files and directories' },
  'POST /nbos/trust': {
    summary:
      "Mark a version of a notebook as trusted; the field `to` is that version's SHA-256. To trust it only if an earlier version is trusted, also send the earlier version's SHA-256 as `from`",
    body: contents.TRUST_NOTEBOOK_BODY,
    status: 204,
  },
  'POST /nbos/trash/restore': {
    summary: 'Restore a deleted file or directory',
    body: contents.RENAME_FILE_BODY,
  },
  'DELETE /nbos/trash': { summary: 'Empty your trash', status: 204 },
};

/** Every route by section. The generator fails unless these are the routes of the gateway. */
export const ROUTE_SECTIONS: Readonly<Record<string, Descriptions>> = {
  'Jupyter API': JUPYTER,
  'System and hosts': SYSTEM,
  Kernels: KERNELS,
  'Users and login': USERS,
  'Trace replays': REPLAYS,
  Dashboard: DASHBOARD,
  JupyterLab: LAB,
};
