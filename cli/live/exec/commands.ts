import {
  addCommand,
  booleanOption,
  type CommandParser,
  durationOption,
  type FlagTable,
  stringOption,
} from '../../arguments.ts';

/** Flags of `nbos exec` and `nbos logs --id`. */
export const CELL_OUTPUT_FLAGS: FlagTable = {
  full: booleanOption(
    'print all output (default). With --no-full, long output is shortened when it goes to a pipe or a file',
  ),
  out: stringOption('folder for images and long output (default: ~/.local/state/nbos/outputs)'),
};

const NOTEBOOK = {
  notebook: stringOption(
    'path of a local .ipynb file, server:PATH for a notebook on the server, or the id of a kernel',
    {
      demandOption: true,
    },
  ),
};

export function addExecCommands(program: CommandParser): void {
  addCommand(
    program,
    'exec <notebook> [code]',
    "run code in a notebook's kernel, with its variables",
    {
      create: booleanOption('make an empty notebook if the file does not exist'),
      cells: stringOption(
        "run the file's cells and write their outputs: all, or numbers such as 3-5",
      ),
      append: booleanOption('add the code to the file with its output or its error'),
      wait: durationOption(
        'wait',
        'return after this time with exit code 75, while the cell continues',
      ),
      detach: booleanOption('return at once, while the cell continues'),
      interrupt: booleanOption("run no code, and interrupt the kernel's running cell"),
      ...CELL_OUTPUT_FLAGS,
    },
    async (given) => (await import('./actions.ts')).execCode(given),
    {
      ...NOTEBOOK,
      code: { type: 'string', describe: 'the code of one cell (default: standard input)' },
    },
  );
  addCommand(
    program,
    'shutdown <notebook>',
    "stop a notebook's kernel and its cells; its variables are kept as those of a closed notebook",
    { delete: booleanOption('delete the variables for good, to free their disk space') },
    async (given) => (await import('./shutdown-action.ts')).runShutdownCommand(given),
    NOTEBOOK,
  );
}
