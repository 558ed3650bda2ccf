import { chmodSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { writeConnectionFile } from '../../../../live/agent/kernel/connection/connection-file.ts';
import {
  buildKernelEnvVars,
  withheldPasswordVarNames,
} from '../../../../live/agent/kernel/environment/env-vars.ts';
import {
  findPython,
  probeWorkspaceVenvs,
} from '../../../../live/agent/kernel/environment/find-python.ts';
import {
  splitKernelVariables,
  withExpanded,
} from '../../../../live/agent/kernel/environment/kernelspec-variables.ts';
import { findKernelSpecs } from '../../../../live/agent/kernel/environment/kernelspecs.ts';
import { ownerKernelEnvNames, parseKernelEnvFlag } from '../../../../live/site/kernel-env.ts';

const folder = mkdtempSync(join(tmpdir(), 'nbe-'));

function codeOf(error: unknown): string {
  return (error as { code: string }).code;
}

async function refusal(promise: Promise<unknown>): Promise<{ code: string; text: string }> {
  try {
    await promise;
  } catch (error) {
    const { message, hint } = error as { message: string; hint: string };
    return { code: codeOf(error), text: `${message} ${hint}` };
  }
  throw new Error('it was not refused');
}

test('kernels inherit what is on the list, and nothing else', () => {
  const outer = {
    PATH: '/bin',
    LC_ALL: 'C',
    https_proxy: 'http://proxy',
    CONDA_PREFIX: '/conda',
    CONDA_TOKEN: 'secret',
    NBOS_TOKEN: 'secret',
    AWS_SECRET_ACCESS_KEY: 'secret',
    CUDA_VISIBLE_DEVICES: '0',
    GITHUB_TOKEN: 'secret',
    PYTHONHASHSEED: '1',
  };
  const kernel = { KERNEL_USERNAME: 'u', NBOS_X: 'y', LD_PRELOAD: 'evil.so' };
  const made = buildKernelEnvVars({
    outer,
    kernel,
    packages: '/w/.nbos',
    hashSeed: 9,
    userSite: '/u',
  });
  assert.equal(made, {
    PATH: '/bin',
    LC_ALL: 'C',
    https_proxy: 'http://proxy',
    CONDA_PREFIX: '/conda',
    KERNEL_USERNAME: 'u',
    PYTHONHASHSEED: '9',
    PYTHONUNBUFFERED: '1',
    PYDEVD_DISABLE_FILE_VALIDATION: '1',
    PYTORCH_NVML_BASED_CUDA_CHECK: '1',
    XLA_PYTHON_CLIENT_PREALLOCATE: 'false',
    TF_FORCE_GPU_ALLOW_GROWTH: 'true',
    PYTHONUSERBASE: '/w/.nbos/python',
    PYTHONPATH: '/u',
  });
  const place = { python: '/w/p/bin/python', prefix: '/w/p', bins: ['/w/p/bin', '/v/bin'] };
  const index = {
    PIP_INDEX_URL: 'https://u:secret@index',
    PIP_CERT: '/cert',
    UV_INDEX_URL: 'https://i',
  };
  const placed = buildKernelEnvVars({
    outer: { ...outer, ...index },
    kernel,
    packages: '/w/.nbos',
    hashSeed: 9,
    userSite: undefined,
    place,
  });
  assert.is(placed['PATH'], '/w/p/bin:/v/bin:/w/.nbos/python/bin:/bin');
  assert.is(placed['VIRTUAL_ENV'], '/w/p');
  assert.is(placed['PIP_INDEX_URL'], undefined);
  assert.is(placed['PIP_CERT'], '/cert');
  assert.is(placed['UV_INDEX_URL'], 'https://i');
});

test('a password reaches kernels only when the operator names its variable', () => {
  const outer = {
    JAX_PLATFORMS: 'cpu',
    HF_TOKEN: 'secret',
    HTTP_PROXY: 'http://ann:secret@proxy',
    HTTPS_PROXY: 'ann:secret@proxy:3128',
    PIP_EXTRA_INDEX_URL: 'https://a https://ann:secret@b',
  };
  const given = (named: string[]): string[] => {
    const options = { outer, named, kernel: {}, packages: '', hashSeed: 1, userSite: undefined };
    return Object.keys(buildKernelEnvVars(options)).filter((name) => name in outer);
  };
  assert.equal(given([]), ['JAX_PLATFORMS']);
  assert.equal(given(['HF_TOKEN', 'HTTP_PROXY']), ['JAX_PLATFORMS', 'HF_TOKEN', 'HTTP_PROXY']);
  assert.equal(withheldPasswordVarNames(outer), [
    'HTTP_PROXY',
    'HTTPS_PROXY',
    'PIP_EXTRA_INDEX_URL',
  ]);
});

test("one's own kernels lack the secrets that NotebookOS uses, and containers the machine's", () => {
  const outer = { DATA: 'a', PATH: '/bin', NBOS_TOKEN: 't', AWS_PROFILE: 'p', REDIS_PASSWORD: 'r' };
  const own = (cluster: object) => ownerKernelEnvNames({ store: '', ...cluster }, outer).join(' ');
  assert.is(own({}), 'DATA PATH AWS_PROFILE REDIS_PASSWORD');
  assert.is(own({ store: 's3://b/x' }), 'DATA PATH REDIS_PASSWORD');
  assert.is(own({ store: 'redis://r', docker: {} }), 'DATA AWS_PROFILE');
  assert.is(own({ grants: { accounts: {} } }), '');
});

test("references are expanded as in Jupyter, but only in a kernel.json's variables", () => {
  const own = { PATH: `/cuda:$\{PATH}`, CACHE: '$HOME/$$x/$UNSET/$constructor', MODE: 'fast' };
  const sent = { KERNEL_WORKING_DIR: '/$HOME', JPY_SESSION_NAME: '$HOME.ipynb' };
  const { plain, templates } = splitKernelVariables({ env: { ...own, ...sent } });
  assert.equal(withExpanded({ PATH: '/bin', HOME: '/ann', ...plain }, templates), {
    ...sent,
    PATH: '/cuda:/bin',
    HOME: '/ann',
    CACHE: '/ann/$x/$UNSET/$constructor',
    MODE: 'fast',
  });
  assert.equal(splitKernelVariables({ env: own, isEnvironment: true }).plain, own);
});

test('--kernel-env takes names, but neither values nor reserved names', () => {
  const described = (word: string) => parseKernelEnvFlag({ 'kernel-env': [word] });
  assert.equal(described('none'), []);
  assert.throws(() => described('NBOS_TOKEN'), /NBOS_TOKEN is reserved/);
  assert.throws(
    () => described('HF_TOKEN=hunter2'),
    ({ message }: Error) => message.includes('without values') && !message.includes('hunter2'),
  );
});

test('a directory too long for sockets is refused with the way out', async () => {
  const { code, text } = await refusal(writeConnectionFile(join(folder, 'x'.repeat(100))));
  assert.is(code, 'path-too-long');
  assert.match(text, /107.*XDG_RUNTIME_DIR/s);
});

function program(name: string, text: string): string {
  const path = join(folder, name);
  mkdirSync(join(path, '..'), { recursive: true });
  writeFileSync(path, `#!/bin/sh\n${text}\n`);
  chmodSync(path, 0o755);
  return path;
}

const saying = (fields: object): string => `echo '${JSON.stringify(fields)}'`;

test('the first Python with ipykernel is taken; the others are told what they lack', async () => {
  const bare = { version: '3.12.1', prefix: '/p', path: '', userSite: '', resources: '' };
  program('a/python3', saying({ ...bare, ipykernel: '' }));
  program('b/python3', 'echo broken >&2; exit 3');
  program('c/python3', saying({ ...bare, version: '3.8.2', ipykernel: '6.1' }));
  program('d/python3', 'exit 7');
  const outer = { PATH: ['a', 'b', 'c', 'd'].map((name) => join(folder, name)).join(':') };
  const search = { python: '', outer, cwd: folder };
  const { code, text } = await refusal(findPython(search));
  assert.is(code, 'python-missing');
  assert.match(text, /a\/python3 \(3\.12\.1\) has no ipykernel/);
  assert.match(text, /b\/python3: broken/);
  assert.match(text, /3\.8\.2, 3\.9 is needed/);
  assert.match(text, /d\/python3: it ends with 7 and says nothing/);
  assert.match(text, /Run: \S+a\/python3 -m pip install ipykernel/);
  const good = program('.venv/bin/python', saying({ ...bare, ipykernel: '7.4.0' }));
  assert.is((await findPython(search)).path, good);
  assert.is((await findPython({ ...search, python: join(folder, '.venv') })).path, good);
  assert.is((await refusal(findPython({ ...search, python: 'nopy' }))).code, 'python-missing');
  const none = await refusal(findPython({ python: '', outer: { PATH: '' }, cwd: '/nowhere' }));
  assert.match(none.text, /no Python was found/);
});

test('kernelspecs of all languages are found, wrong ones are named', async () => {
  const kernels = join(folder, 'share', 'kernels');
  const write = (name: string, spec: unknown): void => {
    mkdirSync(join(kernels, name), { recursive: true });
    const text = typeof spec === 'string' ? spec : JSON.stringify(spec);
    writeFileSync(join(kernels, name, 'kernel.json'), text);
  };
  write('ir', { argv: ['R', '{connection_file}', '{resource_dir}'], display_name: 'R', env: {} });
  write('py-gpu', { argv: ['python3', '-f', '{connection_file}'], language: 'python' });
  write('broken', '{');
  write('empty', 'null');
  write('bare', { argv: ['x', '{connection_file}'], env: null, metadata: null });
  write('lost', { argv: ['x'] });
  write('nbos', { argv: ['nbos', '{connection_file}'], metadata: { nbos_relay: true } });
  const python = {
    path: '/p/python',
    version: '3.11.0',
    prefix: join(folder, 'none'),
    ipykernel: '7',
    resources: '/r',
    userSite: '',
  };
  const outer = { JUPYTER_PATH: join(folder, 'share'), HOME: folder };
  const { specs, problems } = await findKernelSpecs(python, outer);
  assert.equal(specs['ir']!.spec.argv, ['R', '{connection_file}', join(kernels, 'ir')]);
  assert.is(specs['ir']!.folder, join(kernels, 'ir'));
  assert.is(specs['py-gpu']!.spec.argv[0], '/p/python');
  assert.is(specs['python3']!.spec.argv[0], '/p/python');
  assert.is(specs['nbos'], undefined);
  const ours = problems.filter((each) => each.includes(folder));
  assert.is(ours.length, 3);
  assert.equal(specs['bare']!.spec.metadata, {});
  assert.match(
    ours.join('\n'),
    /broken\/kernel.json: it is not JSON[\s\S]*lost\/kernel.json: argv/,
  );
});

test('virtual environments of the workspace have their own kernelspecs', async () => {
  const beside = join(folder, 'notebooks');
  const fields = { version: '3.12.1', path: '', userSite: '', resources: '/r' };
  const prefix = join(beside, '.venv');
  program('notebooks/.venv/bin/python', saying({ ...fields, prefix, ipykernel: '7.1' }));
  program('notebooks/venv/bin/python', saying({ ...fields, prefix: '/v', ipykernel: '' }));
  const found = await probeWorkspaceVenvs(beside, { PATH: '/bin' });
  assert.match(
    found.problems.join(),
    /venv\/bin\/python has no ipykernel.*-m pip install ipykernel/,
  );
  const python = { ...fields, path: '/p/python', prefix: '/p', ipykernel: '7' };
  const { specs, problems } = await findKernelSpecs(python, { HOME: folder }, found);
  assert.is(specs['venv']!.spec.display_name, 'Python 3.12 (.venv)');
  assert.is(specs['venv']!.spec.argv[0], join(prefix, 'bin', 'python'));
  assert.is(specs['python3']!.spec.argv[0], '/p/python');
  assert.is(problems[0], found.problems[0]);
  // The one that all kernels run in needs no second name.
  const [own] = found.pythons;
  const { specs: one } = await findKernelSpecs(own!, { HOME: folder }, found);
  assert.is(one['venv'], undefined);
});

test.after(() => rmSync(folder, { recursive: true, force: true }));
test.run();
