// `npm run docs`: writes docs/reference from the code, and the helper's list of tested libraries.
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { libraryCases, TESTED_MODULE, testedModule } from './libraries.ts';
import { REFERENCE_FOLDER, referenceFiles } from './pages.ts';

mkdirSync(REFERENCE_FOLDER, { recursive: true });
for (const [name, text] of Object.entries(referenceFiles()))
  writeFileSync(join(REFERENCE_FOLDER, name), text);
writeFileSync(TESTED_MODULE, testedModule(libraryCases()));
