import { performRun } from './perform-run.ts';
import { serveWorkerRequests } from './worker-loop.ts';

serveWorkerRequests(performRun);
