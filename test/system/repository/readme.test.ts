// time-limit: 600 s
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { POLICIES } from '../../../core/policies/index.ts';
import { works as worksHere } from '../../cli/here.ts';
import { inFolder, works } from '../../cli/nbos.ts';
import { PROJECT_ROOT } from '../../support/skip.ts';
import { FOLDERS } from './source-files.ts';

/** Every page of the project by its path from the root. */
const PAGES = new Map(
  [
    'README.md',
    'CHANGELOG.md',
    'CONTRIBUTING.md',
    ...[...FOLDERS, 'docs'].flatMap((folder) =>
      (readdirSync(join(PROJECT_ROOT, folder), { recursive: true }) as string[])
        .filter((file) => file.endsWith('.md'))
        .map((file) => join(folder, file)),
    ),
  ].map((path) => [path, readFileSync(join(PROJECT_ROOT, path), 'utf8')]),
);
const POLICY_PAGE = PAGES.get('docs/policies.md')!;
const FIGURE = 'experiments/examples/demo.svg';

test('the index links every page of the manual', () => {
  for (const page of PAGES.keys())
    if (page.startsWith('docs/') && page !== 'docs/README.md')
      assert.match(PAGES.get('docs/README.md')!, `](${page.slice('docs/'.length)})`);
});

test('the manual names every policy', () => {
  for (const policy of Object.keys(POLICIES)) assert.match(POLICY_PAGE, `\n| \`${policy}\` | `);
});

test('the figure and savings are those of the demo; `npm run figure` writes the figure anew', () =>
  inFolder((dir) => {
    const printed = works(['demo', '--out', 'demo'], dir);
    const plain = savedPercent(printed);
    const [, paid] = /with booting +\S+ +(\S+)/.exec(printed)!;
    const [, p99] = /cells started within (\S+ s),/.exec(printed)!;
    assert.match(PAGES.get('docs/performance.md')!, `| \`notebookos\` | ${paid} | | ${p99} |`);
    const report = readFileSync(join(dir, 'demo/report.html'), 'utf8');
    const unfolded = report.replaceAll(/<details>.*?<\/details>/gs, '');
    const sentences = /class="result">(.*?)</.exec(unfolded)![1]!.split('. ');
    assert.equal([sentences.length, /^lcp did best/.test(sentences[1]!)], [2, true]);
    for (const text of [printed, unfolded]) assert.match(text, 'This is one synthetic day');
    assert.match(unfolded, '>hours waited in all</th>');
    assert.equal(
      [unfolded, report].map((html) => html.includes('>cold starts</th>')),
      [false, true],
    );
    const [, culled, losses] = /(\d+)\s% fewer GPU-hours than culling\D+(\d+)/.exec(report)!;
    assert.is(/([\d.]+) %/.exec(printed)![1], culled, 'the terminal leads with the same finding');
    assert.match(PAGES.get('docs/performance.md')!, `${losses} times`);
    for (const percent of [plain.toFixed(1), culled])
      assert.match(PAGES.get('docs/performance.md')!, `| ${percent} % |`);
    const drawn = readFileSync(join(dir, 'demo/figures/overview.svg'), 'utf8');
    assert.match(PAGES.get('docs/performance.md')!, `src="../${FIGURE}"`);
    assert.is(readFileSync(join(PROJECT_ROOT, FIGURE), 'utf8'), drawn);
  }));

test('the commands that pages show exist, with their options', async () => {
  const options = new Map<string, Set<string>>();
  // Generated pages come from the commands themselves.
  const written = [...PAGES].filter(([, text]) => !text.startsWith('<!-- Generated'));
  for (const [page, text] of written)
    for (const [, words, rest] of text.matchAll(/\bnbos ((?:[a-z]+ ?)+)([^\n`#]*)/g)) {
      const command = words!.trim().split(' ');
      const isGroup =
        /^(trace|policy|experiment|fault|token|users|secret|kernelspec|extension|image)$/.test(
          command[0]!,
        );
      const key = command.slice(0, isGroup ? 2 : 1).join(' ');
      const shown = options.get(key) ?? new Set();
      for (const [option] of rest!.split(/(?:^| )-- /)[0]!.matchAll(/--[a-z-]+/g))
        shown.add(`${option} (${page})`);
      options.set(key, shown);
    }
  assert.ok(options.size >= 20);
  for (const [command, shown] of options) {
    const help = await worksHere([...command.split(' '), '--help']);
    for (const option of shown) assert.match(help, option.split(' ')[0]!, `${command} ${option}`);
  }
});

test('the scripts that pages name are in package.json', () => {
  const { scripts } = JSON.parse(readFileSync(join(PROJECT_ROOT, 'package.json'), 'utf8'));
  for (const [page, text] of PAGES)
    for (const [, script] of text.matchAll(/npm run ([a-z:]+)/g))
      assert.ok(script! in scripts, `${page}: npm run ${script}`);
});

test('every link and image in the documentation has an existing target', () => {
  const wrong = [...PAGES].flatMap(([page, text]) =>
    [...text.matchAll(/\]\(([^):]+)\)|src="([^":]+)"/g)]
      .map(([, link, picture]) => link ?? picture!)
      .filter((target) => !leadsSomewhere(page, target))
      .map((target) => `${page}: ${target}`),
  );
  assert.equal(wrong, []);
});

/** What the second policy of a printed comparison saves. */
function savedPercent(table: string): number {
  return Number(/GPU-hours saved, share +- +([\d.]+) %/.exec(table)?.[1]);
}

function leadsSomewhere(page: string, target: string): boolean {
  const [file, heading] = target.split('#') as [string, string | undefined];
  const path = file === '' ? page : join(dirname(page), file);
  if (heading === undefined) return existsSync(join(PROJECT_ROOT, path));
  return headingsOf(PAGES.get(path) ?? '').includes(heading);
}

/** Names by which GitHub links to the headings of a page. */
function headingsOf(text: string): string[] {
  return [...text.matchAll(/^#+ (.*)$/gm)].map(([, heading]) =>
    heading!
      .toLowerCase()
      .replaceAll(/[^\p{L}\p{N} _-]/gu, '')
      .replaceAll(' ', '-'),
  );
}

test.run();
