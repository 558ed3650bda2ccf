import { serveWorkerRequests } from '../run/worker-loop.ts';
import { HOSTS_SEARCH } from './plan.ts';
import { SITE_SEARCH } from './site-plan.ts';
import { USERS_SEARCH } from './users.ts';

const SEARCHES = [HOSTS_SEARCH, SITE_SEARCH, USERS_SEARCH];

serveWorkerRequests<{ name: string; question: never }, unknown>(({ name, question }) =>
  SEARCHES.find((search) => search.name === name)!.perform(question),
);
