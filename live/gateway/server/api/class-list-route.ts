import { Readable } from 'node:stream';
import { z } from 'zod';
import { NbosError } from '../../../../core/errors.ts';
import { decodeText } from '../../../../traces/tables/text.ts';
import { rejectNonTraceFile } from '../../../../util/files/non-trace-files.ts';
import { detectCompression } from '../../../../util/files/unpack.ts';
import type { ClassRosterResponse } from '../../../protocol/api/sign-in-links-and-csv.ts';
import type { HttpLimits } from '../../http/limits.ts';
import { readJsonBody } from '../../http/request-bodies.ts';
import type { Route } from '../../http/responses.ts';
import { parseUserName, userNamesInClassList } from '../../users/class-list.ts';
import { AmbiguousColumnError, readClassTable } from '../../users/class-list-table.ts';
import { refuseReservedName } from '../../users/user-tokens.ts';

export const CLASS_LIST_BODY = z.strictObject({
  names: z.array(z.string()).default([]),
  file: z.strictObject({ name: z.string().max(256), data: z.base64() }).exactOptional(),
  column: z.string().max(256).exactOptional(),
});

const CHOOSE_COLUMN = 'Fill in “Column” with its heading, or with its number if it has none.';

/** Reads typed names and a class list as `nbos users add` does. It changes nothing. */
export function classListRoute(limits: HttpLimits): Route {
  return {
    method: 'POST',
    path: '/nbos/class-list',
    admin: true,
    handle: async (context) => {
      const asked = await readJsonBody(context, CLASS_LIST_BODY, limits.bodyBytes);
      try {
        const list = await classListOf(asked);
        for (const name of list.names) refuseReservedName(name);
        return context.json(list);
      } catch (error) {
        if (!(error instanceof NbosError)) throw error;
        const hint = error instanceof AmbiguousColumnError ? CHOOSE_COLUMN : error.hint;
        throw new NbosError('request-invalid', error.message, hint);
      }
    },
  };
}

async function classListOf({
  names,
  file,
  column,
}: z.output<typeof CLASS_LIST_BODY>): Promise<ClassRosterResponse> {
  const typed = names.map((name) => parseUserName(name));
  if (file === undefined) return { names: [...new Set(typed)], notes: [] };
  const bytes = Buffer.from(file.data, 'base64');
  if (detectCompression(bytes) !== undefined)
    throw new NbosError(
      'file-corrupt',
      `${file.name} is a spreadsheet workbook or an archive`,
      'Save the list as CSV.',
    );
  rejectNonTraceFile(file.name, bytes);
  const table = await readClassTable(
    file.name,
    decodeText(file.name, Readable.from([bytes])),
    column,
  );
  const notes: string[] = [];
  const listed = userNamesInClassList(file.name, table, (note) => notes.push(note));
  return { names: [...new Set([...typed, ...listed])], notes };
}
