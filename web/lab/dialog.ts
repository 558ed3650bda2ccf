import type { LabModules } from './jupyterlab-types.ts';

/**
 * Shows `text` in a dialog. If `action` is given, the dialog has Cancel and a button with that
 * label, and the result says whether the user clicked that button.
 */
export async function showLabDialog(
  lab: LabModules,
  title: string,
  text: string | Node,
  action?: string,
): Promise<boolean> {
  const { Dialog, Widget } = lab;
  const body = new Widget();
  body.node.append(text);
  body.node.style.whiteSpace = 'pre-line';
  const buttons = action
    ? [Dialog.cancelButton(), Dialog.warnButton({ label: action })]
    : [Dialog.okButton({ label: 'OK' })];
  // Enter must not confirm an action that cannot be taken back.
  return (await lab.showDialog({ title, body, buttons, defaultButton: 0 })).button.accept;
}
