import { execFile } from 'node:child_process';
import { NbosError } from '../../../core/errors.ts';

const ANSWER_MS = 10_000;
/** The exit status of getent for a name that it does not know. */
const UNKNOWN = 2;

export interface SystemUser {
  name: string;
  uid: number;
  gid: number;
  groups: number[];
  home: string;
}

/** Users and groups as the system knows them: from its files, LDAP, SSSD or whatever NSS asks. */
export interface Directory {
  /** undefined for an unknown name. @throws NbosError account-refused when it cannot be asked */
  user(name: string): Promise<SystemUser | undefined>;
  gidOf(group: string): Promise<number | undefined>;
}

export const SYSTEM_DIRECTORY: Directory = {
  async user(wanted) {
    const [name, , uid, gid, , home = ''] = await entryOf('passwd', wanted);
    if (name === undefined) return undefined;
    const groups = (await outputOf('id', ['-G', '--', name])).split(' ').map(Number);
    return { name, uid: Number(uid), gid: Number(gid), groups, home };
  },
  async gidOf(group) {
    const [, , gid] = await entryOf('group', group);
    return gid === undefined ? undefined : Number(gid);
  },
};

async function entryOf(database: string, name: string): Promise<string[]> {
  // To getent a number is an id: the user "1000" must not become whoever has that uid.
  if (/^\s*[+-]?\d+$/.test(name)) return [];
  const line = await outputOf('getent', ['--', database, name]);
  return line === '' ? [] : line.split(':');
}

function outputOf(program: string, words: string[]): Promise<string> {
  return new Promise((resolve, reject) => {
    execFile(program, words, { timeout: ANSWER_MS, cwd: '/' }, (error, output) => {
      if (error === null || error.code === UNKNOWN) return resolve(output.trim());
      const why = error.killed ? `no answer in ${ANSWER_MS} ms` : error.message.trim();
      reject(
        new NbosError(
          'account-refused',
          `the system's directory of users failed: ${why}`,
          `Try "${program} ${words.join(' ')}" on the gateway's machine.`,
        ),
      );
    });
  });
}

/** The same, with each answer kept for `ms`. Failures are not kept. */
export function cached(directory: Directory, ms: number): Directory {
  const keep = <T>(ask: (name: string) => Promise<T>) => {
    const answers = new Map<string, Promise<T>>();
    return (name: string): Promise<T> => {
      const known = answers.get(name);
      if (known !== undefined) return known;
      const answer = ask(name);
      answers.set(name, answer);
      const forget = (): void => void answers.delete(name);
      answer.then(() => setTimeout(forget, ms).unref(), forget);
      return answer;
    };
  };
  return { user: keep(directory.user), gidOf: keep(directory.gidOf) };
}
