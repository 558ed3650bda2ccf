// time-limit: 600 s

import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { skipAloud } from '../support/skip.ts';
import { nbosHere, refuses, works } from './here.ts';
import { ended, filesBelow, inFolder, start, TIRESIAS } from './nbos.ts';

const HEADER = TIRESIAS.split('\n')[0]!;

/** Simulates a trace file with this content, which must be refused, and leave nothing behind. */
function refusesTrace(
  content: string | Buffer,
  expected: RegExp,
  name = 'mine.csv',
): Promise<void> {
  return inFolder(async (dir) => {
    writeFileSync(join(dir, name), content);
    for (const words of [
      ['simulate', '--trace', name, '--out', 'out'],
      ['trace', 'import', name, '--out', 'out'],
      ['trace', 'check', name],
    ])
      await refuses([...words, '--format', 'tiresias', '--quiet'], expected, dir);
    assert.equal(filesBelow(dir), [name]);
  });
}

test('unknown commands, options and keys come with a suggestion', async () => {
  await refuses(['stop'], /^usage: there is no command "stop"\. .*Ctrl-C/);
  await refuses(['simulat'], /^usage: unknown word "simulat"\. Did you mean simulate\?$/);
  await refuses(['trace', 'chek', 'x'], /Did you mean check\?/);
  await refuses(['token', 'add', 'ann', '--data', 'x'], /reads no data directory.*NBOS_URL/);
  await refuses(
    ['config', '--defualts'],
    /^usage: unknown option --defualts\. Did you mean --defaults\?$/,
  );
  await refuses(
    ['simulate', '--trace', 'x', '--gpu-per-host', '8'],
    /Did you mean --gpus-per-host\?/,
  );
  await refuses(
    ['simulate', '--trace', 'x', '--set', 'hsots=3'],
    /^config-unknown-key: .*hosts\?$/,
  );
  await refuses(
    ['simulate', '--trace', 'x', '--policy', 'notebooks'],
    /^policy-unknown: .*notebookos\?$/,
  );
  await refuses(
    ['simulate', '--trace', 'x', '--format', 'tirsias'],
    /^format-unknown: .*tiresias\?$/,
  );
  await refuses(
    ['trace', 'synthesize', '--profile', 'adobe15', '--out', 'x'],
    /^usage: .*adobe-15s/,
  );
});

test('missing, repeated and malformed options get a usage error that names them', async () => {
  await refuses([], /^usage: name a command/);
  await refuses(['trace'], /^usage: trace: name one of its commands/);
  await refuses(['sleep'], /^usage: <kernel> is missing: nbos sleep <kernel>\. Add --help/);
  await refuses(['token', 'add'], /^usage: <name> is missing: nbos token add <name>\./);
  await refuses(['simulate'], /^usage: --trace must be given\. Add --help/);
  await refuses(['simulate', '--trace'], /^usage: /);
  const run = ['simulate', '--trace', 'x'];
  await refuses([...run, '--hosts', 'many'], /^usage: --hosts: expected a whole number from 1/);
  await refuses(
    [...run, '--hosts', '-3'],
    /^usage: --hosts: expected a whole number from 1, found "-3"/,
  );
  await refuses([...run, '--seed', '1', '--seed', '2'], /^usage: --seed is given twice/);
  await refuses([...run, '--until', '17'], /^usage: --until: expected a duration such as/);
  await refuses([...run, '--set', 'replicas'], /^usage: --set: expected key=value/);
  await refuses(
    [...run, '--set', 'replicas=4'],
    /^config-bad-value: --set: replicas: expected 1, 3 or 5/,
  );
  await refuses(
    [...run, '--loop', 'round'],
    /^usage: --loop: expected one of closed, open, found "round"$/,
  );
  await refuses(
    [...run, '--set', 'queueOrder=policy'],
    /^config-bad-value: queueOrder=policy: .*order/,
  );
  await refuses([...run, '--from', '3h'], /^usage: --from requires --window\. Add --window/);
  await refuses(
    ['compare', '--trace', 'x', '--policies', 'lcp,,x'],
    /^usage: --policies: expected names/,
  );
});

test('commands report a missing input file as file-not-found, with its path', async () => {
  await refuses(['simulate', '--trace', '/nowhere/x.csv'], /^file-not-found: .*\/nowhere\/x\.csv/);
  await refuses(
    ['simulate', '--trace', 'x', '--config', '/nowhere/c.json'],
    /^file-not-found: .*c\.json/,
  );
  await refuses(
    ['simulate', '--trace', 'x', '--policy', './none.ts'],
    /^file-not-found: .*none\.ts/,
  );
  await refuses(['experiment', 'run', '/nowhere/e.json'], /^file-not-found: .*e\.json/);
  await refuses(['report', '/nowhere'], /^file-not-found: .*\/nowhere/);
  await refuses(['explain', '/nowhere', '--session', 'a', '--cell', '0'], /^file-not-found: /);
});

test('commands refuse a file where a folder is expected, and the reverse', () =>
  inFolder(async (dir) => {
    writeFileSync(join(dir, 'mine.csv'), TIRESIAS);
    const words = ['simulate', '--trace', 'mine.csv'];
    await refuses(
      [...words, '--config', '.'],
      /^file-not-found: \.: a folder; expected a file/,
      dir,
    );
    await refuses(
      [...words, '--policy', 'mine.csv'],
      /^policy-invalid: mine\.csv .*\.ts or \.js/,
      dir,
    );
    await refuses(['report', 'mine.csv'], /^file-not-found: mine\.csv is a file/, dir);
  }));

test('the error for a table of unknown format suggests a --columns flag', () =>
  inFolder(async (dir) => {
    writeFileSync(join(dir, 'mine.csv'), TIRESIAS.replace('num_gpu', 'gpus'));
    await refuses(
      ['trace', 'describe', 'mine.csv'],
      /^format-unknown: mine\.csv: .*--columns submit=submit_time,duration=duration,gpus=gpus,id=job_id$/,
      dir,
    );
    writeFileSync(join(dir, 'mine.csv'), `${HEADER}\n0,1,0,0,"m,2,0\n`);
    await refuses(['trace', 'describe', 'mine.csv'], /mine\.csv:2: a quote is missing/, dir);
  }));

test('wrong columns and fields are named with file, row and column', async () => {
  await refusesTrace('a,b,c\n1,2,3\n', /^trace-bad-header: .*mine\.csv/);
  await refusesTrace('', /^(trace-empty|trace-bad-header|file-corrupt): .*mine\.csv/);
  await refusesTrace(`${HEADER}\n0,-1,0,0,m,2,0\n`, /^trace-bad-value: .*mine\.csv:2.*num_gpu/);
  await refusesTrace(`${HEADER}\n0,1,0,0,m,2,0\n1,one,5,0,m,2,0\n`, /mine\.csv:3.*num_gpu.*one/);
  await refusesTrace(`${HEADER}\n0,1,zero,0,m,2,0\n`, /mine\.csv:2.*submit_time/);
  await refusesTrace(`${HEADER}\n0,1,0,0,m,-2,0\n`, /mine\.csv:2.*duration/);
  await refusesTrace(`${HEADER}\n0,1,0,0,m\n`, /mine\.csv:2/);
});

test('binary and truncated files are refused', async () => {
  const noise = Buffer.from(Array.from({ length: 4096 }, (_, i) => (i * 167 + (i >> 3)) & 255));
  await refusesTrace(noise, /^[a-z-]+: .*mine\.csv/);
  const packed = gzipSync(
    TIRESIAS.repeat(1) +
      Array.from({ length: 3000 }, (_, i) => `${i + 6},1,${2 * i},0,m,1,0\n`).join(''),
  );
  await refusesTrace(
    packed.subarray(0, packed.length >> 1),
    /^file-corrupt: .*mine\.csv\.gz/,
    'mine.csv.gz',
  );
});

test('simulate refuses a trace whose cells are out of time order within a session', () =>
  inFolder(async (dir) => {
    await works(['trace', 'synthesize', '--sessions', '5', '--hours', '2', '--out', 't'], dir);
    const meta = JSON.stringify({ format: 'nbos-trace', version: 1, name: 'x', timeUnit: 'ms' });
    mkdirSync(join(dir, 'bad'));
    writeFileSync(join(dir, 'bad', 'trace.json'), meta);
    writeFileSync(
      join(dir, 'bad', 'sessions.csv'),
      'session_id,start_ms,end_ms,cpu_millis,memory_mb,gpus,vram_mb,gpu_type,user_id\na,0,100000,4000,16000,1,16000,,\n',
    );
    const columns =
      'session_id,cell_index,submit_ms,duration_ms,cpu_millis,memory_mb,gpus,vram_mb,gpu_utilization_pct,model,dataset,state_bytes';
    writeFileSync(
      join(dir, 'bad', 'cells.csv'),
      `${columns}\na,0,5000,1000,4000,16000,1,16000,,,,\na,1,4000,1000,4000,16000,1,16000,,,,\n`,
    );
    const words = ['simulate', '--trace', 'bad', '--format', 'native', '--out', 'out'];
    await refuses(words, /^trace-order: .*cells\.csv:3/, dir);
    assert.not.ok(existsSync(join(dir, 'out')));
  }));

test('simulate refuses a cell larger than any host, unless --oversize drops or clips it', () =>
  inFolder(async (dir) => {
    writeFileSync(join(dir, 'mine.csv'), TIRESIAS);
    const words = ['simulate', '--trace', 'mine.csv', '--gpus-per-host', '4'];
    await refuses([...words, '--out', 'out'], /^trace-oversize: /, dir);
    assert.not.ok(existsSync(join(dir, 'out')));
    const cells = async (how: string): Promise<number> =>
      JSON.parse(await works([...words, '--oversize', how, '--json'], dir)).summary.cells;
    assert.is(await cells('clip'), 6);
    assert.is(await cells('drop'), 5);
  }));

test('trace check refuses what simulate refuses: cores, GPU types, and hosts of one kernel', () =>
  inFolder(async (dir) => {
    const check = (row: string, ...more: string[]): string[] => {
      writeFileSync(join(dir, 'jobs.csv'), `at,run,gpus,cpus,type\n${row}\n`);
      const columns = 'submit=at,duration=run,gpus=gpus,cpus=cpus,gpu_type=type';
      return ['trace', 'check', 'jobs.csv', '--columns', columns, ...more];
    };
    const failure = async (words: string[]) => (await nbosHere(words, dir)).stderr;
    assert.match(await works(check('0,3600,8,128,'), dir), ': usable');
    const hostTypes = [{ name: 'small', gpus: 8, cpuMillis: 64_000 }];
    writeFileSync(join(dir, 'hosts.json'), JSON.stringify({ hostTypes }));
    const described = check('0,3600,8,128,', '--config', 'hosts.json');
    assert.match(await failure(described), /^trace-oversize: .* 128 cores/);
    assert.match(await failure(check('0,3600,1,4,H100')), /100 % of the GPU-hours .* never run/);
    assert.match(await works(check('0,3600,16,4,'), dir), 'warning: spread: ');
    const kernel = check('0,3600,16,4,', '--policy', 'notebookos');
    assert.match(await failure(kernel), 'A kernel stays on one host');
  }));

test('errors in configuration and experiment files name the file and the key', () =>
  inFolder(async (dir) => {
    writeFileSync(join(dir, 'mine.csv'), TIRESIAS);
    const configured = async (text: string, expected: RegExp): Promise<void> => {
      writeFileSync(join(dir, 'c.json'), text);
      await refuses(['simulate', '--trace', 'mine.csv', '--config', 'c.json'], expected, dir);
    };
    await configured(
      '{"hosts": "ten"}',
      /^config-bad-value: c\.json: hosts: expected a whole number/,
    );
    await configured(
      '{"host": 3}',
      /^config-unknown-key: c\.json: unknown option "host"\. Did you mean/,
    );
    await configured('{"hosts": 3', /^file-corrupt: c\.json: not JSON/);
    writeFileSync(join(dir, 'e.json'), '{"name":"x","traces":[{"path":"mine.csv"}],"polices":[]}');
    await refuses(['experiment', 'validate', 'e.json'], /^experiment-invalid: e\.json/, dir);
  }));

test('simulate refuses to overwrite an existing output folder by default', () =>
  inFolder(async (dir) => {
    writeFileSync(join(dir, 'mine.csv'), TIRESIAS);
    const words = ['simulate', '--trace', 'mine.csv', '--out', 'run'];
    await works(words, dir);
    await refuses(words, /^file-exists: run holds a finished run/, dir);
    await works([...words, '--replace'], dir);
    mkdirSync(join(dir, 'photos'));
    writeFileSync(join(dir, 'photos', 'cat.png'), 'meow');
    await refuses(
      ['simulate', '--trace', 'mine.csv', '--out', 'photos'],
      /^file-exists: photos/,
      dir,
    );
  }));

test('simulate reports an unwritable output folder as file-unwritable', () =>
  inFolder(async (dir) => {
    writeFileSync(join(dir, 'mine.csv'), TIRESIAS);
    writeFileSync(join(dir, 'file'), '');
    const words = ['simulate', '--trace', 'mine.csv', '--out'];
    await refuses([...words, 'file/run'], /^file-unwritable: /, dir);
    await refuses([...words, '/proc/nbos-run'], /^file-unwritable: .*\/proc/, dir);
    await refuses(
      ['trace', 'import', 'mine.csv', '--out', '/proc/t'],
      /^file-unwritable: .*\/proc/,
      dir,
    );
  }));

/** Mounts 64 kB of memory as a disk; '' or why that cannot be done. */
function mountSmallDisk(at: string): string {
  try {
    execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=64k', 'tmpfs', at], { stdio: 'pipe' });
    return '';
  } catch {
    return 'no right to mount a tmpfs';
  }
}

async function whyNoDisk(): Promise<string> {
  if (process.getuid?.() !== 0) return 'a tmpfs can be mounted by root only';
  let reason = '';
  await inFolder((dir) => {
    reason = mountSmallDisk(dir);
    if (reason === '') execFileSync('umount', [dir]);
  });
  return reason;
}

const FULL_DISK = 'a full disk is said, and nothing passes for a result';
const noDisk = await whyNoDisk();
if (noDisk !== '') skipAloud(test, FULL_DISK, noDisk);
else
  test(FULL_DISK, () =>
    inFolder(async (dir) => {
      const disk = join(dir, 'disk');
      mkdirSync(disk);
      assert.is(mountSmallDisk(disk), '');
      try {
        await works(
          ['trace', 'synthesize', '--sessions', '40', '--hours', '12', '--out', 't'],
          dir,
        );
        const words = ['simulate', '--trace', 't', '--hosts', '30', '--events', '--out'];
        await refuses([...words, join(disk, 'run')], /^file-unwritable: .*(space|disk)/, dir);
        assert.not.ok(existsSync(join(disk, 'run', 'run.json')));
        writeFileSync(join(disk, 'filler'), Buffer.alloc(48_000));
        await refuses(
          ['trace', 'import', 't', '--out', join(disk, 't')],
          /^file-unwritable: /,
          dir,
        );
        assert.equal(
          filesBelow(disk).filter((file) => !file.startsWith('run')),
          ['filler'],
        );
      } finally {
        execFileSync('umount', [disk]);
      }
    }),
  );

test('Ctrl-C during simulate exits with 130, prints one line and leaves no partial run', () =>
  inFolder(async (dir) => {
    await works(
      ['trace', 'synthesize', '--sessions', '300', '--hours', '240', '--out', 't', '--quiet'],
      dir,
    );
    const words = ['simulate', '--trace', 't', '--hosts', '400', '--check', '--out', 'run'];
    const child = start(words, dir);
    const end = ended(child);
    while (filesBelow(join(dir, 'run')).length === 0)
      await new Promise((resolve) => setTimeout(resolve, 20));
    child.kill('SIGINT');
    const { status, stdout, stderr } = await end;
    assert.is(status, 130, stderr);
    assert.is(stdout, '');
    assert.match(stderr, /(^|\n)interrupted: [^\n]+\n$/);
    assert.not.ok(existsSync(join(dir, 'run')));
    await refuses(['report', 'run'], /^(run-incomplete|file-not-found): /, dir);
  }));

test.run();
