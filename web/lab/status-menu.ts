import { gpusText } from '../../core/number-text.ts';
import type {
  NotebookControlRequest,
  NotebookStatus,
} from '../../live/protocol/api/notebook-status.ts';
import type { Command, LabModules, Menu } from './jupyterlab-types.ts';
import { statusDetailLines } from './status-text.ts';

type Change = (request: NotebookControlRequest) => Promise<void>;

interface VariableActions {
  duplicate(): Promise<void>;
  /** Restores the named state. */
  undo(name: string): Promise<void>;
}

const OFFERED = [0, 0.25, 0.5, 1, 2, 4, 8];

/**
 * Opens the menu of the toolbar button. The kernel status in the menu is not updated while open.
 */
export function openStatusMenu(
  lab: LabModules,
  status: NotebookStatus,
  [x, y]: [number, number],
  change: Change,
  { duplicate, undo }: VariableActions,
): void {
  const commands = new lab.CommandRegistry();
  const menu = new lab.MenuSvg({ commands });
  menu.addClass('nbos-Menu');
  menu.addClass('jp-ThemedContainer');
  const { shutdownState, intervention } = status;
  const cause = intervention?.action === 'restart' ? 'restart' : 'shutdown';
  const groups = [
    statusDetailLines(status).map(text),
    choices(status, change),
    [
      ...(shutdownState === undefined
        ? []
        : [
            {
              label: `Restore variables from before the ${cause}`,
              execute: () => undo(shutdownState),
            },
          ]),
      {
        label: 'Duplicate with variables',
        execute: duplicate,
        isEnabled: () => status.variables.replicated,
      },
      ...actions(lab, status, change),
    ],
  ];
  for (const [group, items] of groups.entries()) {
    menu.addItem({ type: 'separator' });
    for (const [at, item] of items.entries()) {
      commands.addCommand(`${group}:${at}`, item);
      menu.addItem({ command: `${group}:${at}` });
    }
  }
  menu.aboutToClose.connect(() => setTimeout(() => menu.dispose()));
  closeOnEscape(menu);
  menu.open(x, y);
}

/** Closes the menu on Escape, even if a loading notebook has taken the keyboard focus from it. */
function closeOnEscape(menu: Menu): void {
  const onKey = ({ key }: KeyboardEvent): void => {
    if (key === 'Escape') menu.close();
  };
  window.addEventListener('keydown', onKey, true);
  menu.disposed.connect(() => window.removeEventListener('keydown', onKey, true));
}

function text(label: string): Command {
  return { label, className: 'nbos-Text', execute: () => undefined, isEnabled: () => false };
}

function choices(
  { gpus: { each, most, canChange, isWhole, type, types = [] } }: NotebookStatus,
  change: Change,
): Command[] {
  if (!canChange) return [text(`Fixed when this kernel started: ${choiceText(each)}.`)];
  const counts = new Set([...OFFERED.filter((count) => count < most), most, each]);
  const items = [...counts]
    .sort((a, b) => a - b)
    .map((gpus) => ({
      label: choiceText(gpus),
      execute: () => change({ gpus }),
      isToggled: () => gpus === each,
      isEnabled: () => gpus <= most,
    }));
  const whole = {
    label: 'Do not share my GPU',
    caption: 'For benchmarks, and for libraries that take all free memory. Cells may wait longer.',
    execute: () => change({ wholeGpus: !isWhole }),
    isToggled: () => isWhole === true,
  };
  const kinds = Array.from(new Set(['', ...types, type ?? '']), (gpuType) => ({
    label: gpuType.replace(/^(\d+)GB$/, 'At least $1 GB') || 'Any',
    execute: () => change({ gpuType }),
    isToggled: () => gpuType === type,
  }));
  return [
    text('GPUs per cell:'),
    ...items,
    ...(isWhole === undefined ? [] : [whole]),
    ...(type === undefined ? [] : [text('Kind of GPU:'), ...kinds]),
  ];
}

function actions(lab: LabModules, status: NotebookStatus, change: Change): Command[] {
  const { noHibernation, page, variables, keepsRunning } = status;
  const hibernate = async (): Promise<void> => {
    if (variables.losses === undefined) return change({ hibernate: true });
    const { button } = await lab.showDialog({
      title: 'Hibernate this kernel?',
      body: `A new process would differ in this: ${variables.losses.join('; ')}.`,
      buttons: [lab.Dialog.cancelButton(), lab.Dialog.warnButton({ label: 'Hibernate' })],
    });
    if (button.accept) await change({ hibernate: 'force' });
  };
  return [
    {
      label: 'Keep running when I leave',
      caption: 'Running and queued cells continue when the kernel or JupyterLab is shut down.',
      execute: () => change({ keepsRunning: !keepsRunning }),
      isToggled: () => keepsRunning === true,
      isEnabled: () => keepsRunning !== undefined,
    },
    {
      label: 'Hibernate',
      caption: noHibernation,
      execute: hibernate,
      isEnabled: () => noHibernation === '',
    },
    {
      label: 'Open the Dashboard',
      execute: () => window.open(page, '_blank', 'noopener'),
      // Allow only http(s): any kernel can send this URL, and could inject `javascript:`.
      isEnabled: () => /^https?:\/\//.test(page),
    },
  ];
}

function choiceText(gpus: number): string {
  return gpus === 0 ? 'No GPU' : gpusText(gpus);
}
