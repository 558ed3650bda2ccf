import { mock } from 'node:test';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import {
  ONE_TIME_LINK_MINUTES,
  OneTimeAdminLink,
} from '../../../live/gateway/http/one-time-link.ts';

test("the gateway's link ends when the first administrator signs in, and nobody else", () => {
  const link = new OneTimeAdminLink();
  const signIn = (id: string): void =>
    link.spend({ user: { id, admin: true }, label: '', endsAt: Infinity, isGuessable: false });
  assert.not(link.accepts(new OneTimeAdminLink().secret));
  signIn('ann');
  assert.ok(link.accepts(link.secret));
  signIn('admin');
  assert.not(link.accepts(link.secret));
});

test('an unused link expires', () => {
  const link = new OneTimeAdminLink();
  const later = Date.now() + ONE_TIME_LINK_MINUTES * 60_000;
  mock.method(Date, 'now', () => later, { times: 1 });
  assert.not(link.accepts(link.secret));
});

test.run();
