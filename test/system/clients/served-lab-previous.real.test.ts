// own-network
// time-limit: 1200 s
// needs-debugger
import { servedLabSuite } from './served-lab.ts';

const test = servedLabSuite('lab-previous');
test.run();
