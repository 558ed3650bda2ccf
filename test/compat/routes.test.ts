import { test } from 'uvu';
import { registeredRoutes } from '../system/reference/routes.ts';
import { assertOnlyGrows } from './snapshot.ts';

test('routes of the HTTP API only grow, and nobody loses access to one', () => {
  const admitted = { admin: ['admin'], user: ['admin', 'user'], open: ['admin', 'user', 'anyone'] };
  const entries = [...registeredRoutes()].flatMap(([route, access]) =>
    admitted[access].map((who) => `${route} for ${who}`),
  );
  assertOnlyGrows('routes', entries);
});

test.run();
