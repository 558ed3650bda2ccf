import { fidelityOf, fidelityText } from '../../experiments/fidelity/fidelity.ts';
import { type Arguments, demandedText, interruption, numberOf, printResult } from '../arguments.ts';

/** `nbos fidelity`: simulates a recorded live run, and prints how far the two results differ. */
export async function compareWithLive(given: Arguments): Promise<void> {
  const folder = demandedText(given, 'folder');
  const seeds = numberOf(given, 'seeds')!;
  const fidelity = await fidelityOf(folder, { seeds, signal: interruption.signal });
  printResult(given, fidelityText(fidelity), fidelity);
}
