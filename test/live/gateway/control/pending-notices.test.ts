import { test } from 'uvu';
import * as assert from 'uvu/assert';
import {
  noteForNotice,
  PendingNotices,
} from '../../../../live/gateway/control/kernels/pending-notices.ts';
import { stderrNoteContent } from '../../../../live/protocol/jupyter/user-notes.ts';

function noticesOnReopening(unsaved: string): string {
  const notices = new PendingNotices();
  notices.heldBy({ member: 1 }, unsaved);
  notices.add({ kind: 'reopened', isByName: false });
  notices.cellStarts({ member: 2 }, false);
  return [...notices.take(), ...notices.takeLosses()]
    .map((each) => stderrNoteContent(noteForNotice(each).text).text)
    .join('');
}

test('a reopened notebook is promised all its variables only if all were saved', () => {
  assert.match(noticesOnReopening(''), 'with its variables');
  assert.match(noticesOnReopening('Lost: x.'), /its saved variables.*new process\. Lost: x/s);
});

test.run();
