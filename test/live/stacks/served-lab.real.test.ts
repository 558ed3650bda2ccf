// own-network
// time-limit: 1200 s
// needs-debugger
import { servedLabSuite } from './served-lab.ts';

servedLabSuite('jupyter').run();
