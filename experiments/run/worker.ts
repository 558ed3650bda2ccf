import { performRun } from './execute.ts';
import { serveWorkerRequests } from './worker-loop.ts';

serveWorkerRequests(performRun);
