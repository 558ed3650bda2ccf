import { fidelityText, measureFidelity } from '../../experiments/fidelity/fidelity.ts';
import { interruptController } from '../../util/async/ctrl-c-controller.ts';
import { getNumber, type ParsedArguments, printResult, requireString } from '../arguments.ts';

/** `nbos fidelity`: simulates a recorded live run, and prints how far the two results differ. */
export async function compareWithLive(given: ParsedArguments): Promise<void> {
  const folder = requireString(given, 'folder');
  const seeds = getNumber(given, 'seeds')!;
  const fidelity = await measureFidelity(folder, { seeds, signal: interruptController.signal });
  printResult(given, fidelityText(fidelity), fidelity);
}
