import { serveWorkerRequests } from '../run/worker-loop.ts';
import { MIN_HOSTS_SEARCH_TASK } from './plan-hosts.ts';
import { MAX_USERS_SEARCH_TASK } from './plan-users.ts';
import { SITE_SIZING_SEARCH_TASK } from './site-plan.ts';

const SEARCHES = [MIN_HOSTS_SEARCH_TASK, SITE_SIZING_SEARCH_TASK, MAX_USERS_SEARCH_TASK];

serveWorkerRequests<{ name: string; question: never }, unknown>(({ name, question }) =>
  SEARCHES.find((search) => search.name === name)!.perform(question),
);
