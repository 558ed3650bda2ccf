import { Readable } from 'node:stream';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { decodeText } from '../../traces/tables/text.ts';

async function decoded(...chunks: Buffer[]): Promise<string> {
  let text = '';
  for await (const chunk of decodeText('list', Readable.from(chunks))) text += chunk;
  return text;
}

const TEXTS = ['ann\nbob\n', 'é\n', 'søren\nåsa\nmuñoz\n', `${'ann,1\n'.repeat(5_000)}josé,2\n`];

test('decodeText reads UTF-8 and UTF-16, with and without a byte-order mark', async () => {
  for (const text of [...TEXTS, 'name\n李明\nИван\n'])
    for (const mark of ['', '\ufeff']) {
      assert.is(await decoded(Buffer.from(mark + text)), text);
      if (text.length < 3 && mark === '') continue;
      assert.is(await decoded(Buffer.from(mark + text, 'utf16le')), text);
      assert.is(await decoded(Buffer.from(mark + text, 'utf16le').swap16()), text);
    }
});

test('decodeText reads Windows-1252, also where it differs from Latin-1', async () => {
  for (const text of TEXTS) assert.is(await decoded(Buffer.from(text, 'latin1')), text);
  assert.is(await decoded(Buffer.from('\x8aimon o\x92neil \x80\n', 'latin1')), 'Šimon o’neil €\n');
});

test('decodeText reads an accent that first appears in a later chunk, or spans two', async () => {
  const start = Buffer.from('ann\n');
  for (const encoding of ['utf8', 'latin1'] as const)
    assert.is(await decoded(start, Buffer.from('josé\n', encoding)), 'ann\njosé\n');
  const bytes = Buffer.from('josé\njörg\n');
  assert.is(await decoded(bytes.subarray(0, 8), bytes.subarray(8)), 'josé\njörg\n');
});

test.run();
