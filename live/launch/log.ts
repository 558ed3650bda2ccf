import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { type Logger, pino } from 'pino';
import { NbosError } from '../../core/errors.ts';
import { unwritableError } from '../../util/files/output.ts';
import { sourceMapStack } from '../../util/source-map-stack.ts';
import { AGENT_LIMITS, AgentLogReader } from '../agent/index.ts';
import { MAX_LOG_BACKLOG_BYTES, RotatingLogFile } from './log-file.ts';

/**
 * Opens a process's log: DATA/logs/NAME.ndjson, with errors also on stderr. NBOS_LOG sets the
 * level. NBOS_LOG_TO=stdout sends all lines to stdout instead, for containers. Lines are written in
 * the background. Also logs unhandled rejections, because a crash would end other users' cells.
 */
export function openLog(data: string, name: string, { logMb = AGENT_LIMITS.logMb }): Logger {
  const level = levelOf(process.env['NBOS_LOG']);
  const streams = logsToStdout()
    ? [
        {
          level,
          stream: pino.destination({ dest: 1, sync: false, maxLength: MAX_LOG_BACKLOG_BYTES }),
        },
      ]
    : [{ level, stream: openFile(data, name, logMb * 1e6) }, ALOUD];
  const base = { part: name, pid: process.pid };
  const formatters = { level: (label: string) => ({ level: label }) };
  const log = pino(
    { level, base, formatters, serializers: { err: loggedError } },
    pino.multistream(streams),
  );
  if (process.listenerCount('unhandledRejection') === 0) {
    // Ignore write errors on stderr, which may be a file on a full disk or a closed pipe.
    process.stderr.on('error', () => undefined);
    process.on('unhandledRejection', (error) =>
      log.error({ err: error }, 'something failed that nobody had waited for'),
    );
  }
  return log;
}

function logsToStdout(): boolean {
  return process.env['NBOS_LOG_TO'] === 'stdout';
}

/** A reader of the file that `openLog` has opened; undefined if lines go to stdout. */
export function openLogReader(data: string, name: string): AgentLogReader | undefined {
  return logsToStdout() ? undefined : new AgentLogReader(join(data, 'logs', `${name}.ndjson`));
}

/**
 * Opens the gateway's copy of its joined hosts' logs; undefined if lines go to stdout.
 * @throws NbosError file-unwritable
 */
export function openHostLogs(
  data: string,
  { logMb = AGENT_LIMITS.logMb },
): RotatingLogFile | undefined {
  return logsToStdout() ? undefined : openFile(data, 'joined-hosts', logMb * 1e6);
}

/**
 * Serializes an error for the log. Maps the stack trace to source lines only if the error has no
 * `code`: such an error may be a bug, which justifies loading the source map.
 */
function loggedError(error: Error): unknown {
  const logged = pino.stdSerializers.err(error);
  if (error instanceof Error && !('code' in error)) logged.stack = sourceMapStack(logged.stack);
  // Pino appends the cause's message, which the message of an NbosError already quotes.
  if (error instanceof NbosError) logged.message = error.message;
  return logged;
}

const ALOUD = { level: 'error' as const, stream: { write: writeLine } };

/**
 * Opens DATA/logs/NAME.ndjson for appending. The file is rotated when it exceeds `maxBytes`.
 * @throws NbosError file-unwritable
 */
function openFile(data: string, name: string, maxBytes: number): RotatingLogFile {
  const folder = join(data, 'logs');
  const file = join(folder, `${name}.ndjson`);
  try {
    mkdirSync(folder, { recursive: true, mode: 0o700 });
    return new RotatingLogFile(file, maxBytes);
  } catch (error) {
    throw unwritableError(file, error);
  }
}

type Level = 'trace' | 'debug' | 'info' | 'warn' | 'error';

function levelOf(text: string | undefined): Level {
  const levels: readonly Level[] = ['trace', 'debug', 'info', 'warn', 'error'];
  return levels.find((level) => level === text) ?? 'info';
}

/** Writes a log record to stderr as one readable line: message and cause. */
function writeLine(record: string): void {
  try {
    const { msg, err, part } = JSON.parse(record) as {
      msg?: string;
      part?: string;
      err?: { message?: string };
    };
    const cause = err?.message === undefined ? '' : `: ${err.message}`;
    process.stderr.write(`${part}: ${msg ?? ''}${cause}\n`);
  } catch {
    process.stderr.write(record);
  }
}
