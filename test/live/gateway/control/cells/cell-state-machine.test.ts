import { test } from 'uvu';
import { testScenarios } from '../../../../support/scenario-files.ts';
import { runScenario } from './scenario.ts';

testScenarios(test, 'live/gateway/control/cells', runScenario);

test.run();
