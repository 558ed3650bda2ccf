import type { ContentsNotebook } from '../../../../live/protocol/notebook/model.ts';
import type { Application, LabModules, NotebookPanel } from '../../jupyterlab-types.ts';
import { CellHistoryGuard } from './cell-history.ts';
import type { DocumentContext, FileModel, LabContentsService } from './document-types.ts';
import { OpenFileWatch } from './file-watch.ts';
import { NotebookFileSync } from './notebook-file-sync.ts';
import { RemovedCellsNotifier } from './removed-cells.ts';
import { showMerge } from './show-merge.ts';

/**
 * Merges what others write to a notebook's file into its open tab. JupyterLab has no hook for
 * that, so this wraps the two methods of its contents service through which it loads and saves.
 */
export function mergeExternalChanges(lab: LabModules, app: Application): void {
  const contents = app.serviceManager.contents as unknown as LabContentsService;
  const plain: LabContentsService = {
    get: contents.get.bind(contents),
    save: contents.save.bind(contents),
  };
  const followed = new Map<object, NotebookFileSync>();
  const followedAt = (path: string): NotebookFileSync | undefined =>
    [...followed.values()].find(({ context }) => context.path === path);
  /** the files that were read whole, by their content */
  const loaded = new WeakMap<ContentsNotebook, FileModel>();
  const widgetsAt = (path: string) =>
    [...app.shell.widgets('main')].filter(({ context }) => context?.path === path);

  contents.get = async (path, options = {}) => {
    const file = options['hash'] ? followedAt(path) : undefined;
    if (file === undefined) return plain.get(path, options);
    if (options['content'] === false) {
      // A text editor on the same file makes the same check, and needs its true answer.
      const isOnlyNotebook = widgetsAt(path).every(({ context }) => followed.has(context!));
      return isOnlyNotebook ? file.checkBeforeSave() : plain.get(path, options);
    }
    if (options['type'] !== 'notebook') return plain.get(path, options);
    const model = await file.read(options);
    loaded.set(model.content, model);
    return model;
  };
  contents.save = (path, options = {}) => {
    const file = options['type'] === 'notebook' ? followedAt(path) : undefined;
    return file === undefined ? plain.save(path, options) : file.save(options);
  };

  const follow = (context: DocumentContext): void => {
    const panels = (): NotebookPanel[] =>
      widgetsAt(context.path).filter((each) => followed.has(each.context!)) as NotebookPanel[];
    const removedCells = new RemovedCellsNotifier(lab, context);
    const { model } = context;
    const history = new CellHistoryGuard(model);
    const file = new NotebookFileSync(context, plain, {
      showMerge: (mine, merged) => {
        const current = panels().find((each) => each === app.shell.currentWidget) ?? panels()[0];
        history.around(() => showMerge(lab, context, current, mine, merged));
        removedCells.afterMerge(mine, merged);
      },
      beforeSave: (deletedIds) => removedCells.tellOtherTabs(deletedIds),
    });
    const isVisible = (): boolean => !document.hidden && panels().some((each) => each.isVisible);
    const watch = new OpenFileWatch(context, isVisible, () => file.mergeChanges());
    const fromJSON = model.fromJSON.bind(model);
    model.fromJSON = (content) => {
      fromJSON(content);
      history.reset();
      if (loaded.has(content)) file.setBase(loaded.get(content)!);
      watch.restart();
    };
    followed.set(context, file);
    context.disposed.connect(() => followed.delete(context));
  };
  app.docRegistry.addWidgetExtension('Notebook', {
    createNew: ({ context }) => {
      // jupytext gives the cells of a script new ids at each reading, so they cannot be merged.
      if (!followed.has(context) && context.path.endsWith('.ipynb'))
        follow(context as unknown as DocumentContext);
      return undefined;
    },
  });
}
