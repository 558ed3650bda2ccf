import { addCommand, type CommandParser, stringOption } from '../../arguments.ts';

const needed = (describe: string) => ({ type: 'string', describe, demandOption: true }) as const;

/** Adds the commands for a user's own computer: `nbos login | logout | cp`. */
export function addLaptopCommands(program: CommandParser): void {
  addCommand(
    program,
    'login [url]',
    'choose the server that all commands and the kernelspec use; the token is asked for, or read from a pipe',
    {
      certificate: stringOption(
        "PEM file of the server's self-signed certificate, or of its authority",
      ),
    },
    async (given) => (await import('./login.ts')).logIn(given),
    {
      url: stringOption(
        "the server's URL; on the server itself, leave it out to get a sign-in link for your Unix account",
      ),
    },
  );
  addCommand(program, 'logout', 'forget what nbos login has stored', {}, async (given) =>
    (await import('./login.ts')).logOut(given),
  );
  addCommand(
    program,
    'cp <from> <to>',
    'copy a file or folder to or from the server, whose paths are written as server:ann/data',
    {},
    async (given) => (await import('./copy.ts')).runCopyCommand(given),
    { from: needed('what to copy'), to: needed('path of the copy, or a folder to put it in') },
  );
}
