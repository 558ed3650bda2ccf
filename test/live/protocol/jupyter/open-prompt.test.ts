import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { buildMessage, newHeader } from '../../../../live/protocol/jupyter/headers.ts';
import { PendingInputPrompt } from '../../../../live/protocol/jupyter/pending-input-prompt.ts';

const request = () => buildMessage({ header: newHeader('input_request', 'kernel') });
const reply = (parent: object) => buildMessage({ header: newHeader('input_reply', 'me'), parent });

test('a second answer to a prompt never reaches the next prompt', () => {
  const [prompt, first, second] = [new PendingInputPrompt(), request(), request()];
  prompt.open(first);
  assert.ok(prompt.accept(reply(first.header)));
  assert.not(prompt.accept(reply(first.header)));
  prompt.open(second);
  assert.not(prompt.accept(reply(first.header)));
  assert.is(prompt.request, second);
  assert.ok(prompt.accept(reply({})));
  assert.is(prompt.request, undefined);
});

test('an interrupted prompt is not repeated, but can still be answered', () => {
  const [prompt, first] = [new PendingInputPrompt(), request()];
  prompt.open(first);
  prompt.withdraw();
  assert.is(prompt.request, undefined);
  assert.ok(prompt.accept(reply(first.header)));
});

test.run();
