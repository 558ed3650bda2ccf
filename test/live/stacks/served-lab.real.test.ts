// own-network
// time-limit: 1200 s
// needs-debugger
import { servedLabSuite } from './served-lab.ts';

for (const test of ['jupyter', 'lab-latest'].map(servedLabSuite)) test.run();
