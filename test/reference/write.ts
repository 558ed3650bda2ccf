// `npm run docs`: writes docs/reference from the code.
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { REFERENCE_FOLDER, referenceFiles } from './pages.ts';

mkdirSync(REFERENCE_FOLDER, { recursive: true });
for (const [name, text] of Object.entries(referenceFiles()))
  writeFileSync(join(REFERENCE_FOLDER, name), text);
