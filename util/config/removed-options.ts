/**
 * Options that an earlier release had. Stored files may still name them, so their readers ignore
 * these names with a warning, where they would refuse an unknown one.
 */
const REMOVED_NAMES = `
  accountAnswerMs accountIdleMs answerMs backoffMs beatMs blobCopyMs blobFetchMs blobKeepMs
  blobRefusals blobStallMs blobsAtOnce bodyBytes catchUpMs cellHeaderBytes changeMs closeMs
  collectEveryMs commitMs commitTicks contactMs containerEndMs containerLineLength
  containerLogBytes containerLogLines containerRemoveMs coreWaitMs createMs electionTicks
  engineGoneMs engineMs engineQuickMs entryBytes fenceMarginMs filesAtOnce filesWaiting forwardMs
  forwardedMs gatewayGoneMs gpuGiveWayMs gpuQuotaCountsKernels gpuSaveFreeMs gpuSyncMb
  handOverQuietMs headStartMs headerBytes headersMs healthyMs heldBytes heldNotices
  hibernateGraphAfterMin hostAnswerMs hostBeatMs hostsMs hubAnswers hubQuestions hubWaitMs
  interruptAgainMs interruptMs jobsShareGpus keptEntries keptTerminals kernelReplayMessages
  kernelSessions lagReplicas lostQuorumMs majorityMs maxQueued maxStarts maxYields mostBackoffMs
  mostEntryBytes mostReopenMs outputWaitMs outputWindowBytes patienceMostMs patienceShare
  processLogBytes proposeMs providerWaitMs readyWaitMs recordBytes recoveryMs redisCommandMs
  rentsForStandbys reopenMs reopenRoomBytes requestMs restartMs saveMs savesAtOnce
  schedulerRevision sharedCommitMs sharedLinks shutdownMs signInAttemptMs signIns sleepsAtOnce
  slowTurnMs snapshotBytes snapshotEntries stalledMs standbyDelayMs standbyTurnMs standbysAtOnce
  storeConnectMs storeReadsAtOnce storeRetryMs storeTries streamBeatMs tableBytes tornadoFrameBytes
  totalBacklogBytes traceCheckMs trashCheckMs trustedNotebooks unsteadyMostMs unsteadyMs
  unsteadyWaitMs uploads usesAllGpus workloadSilentMs workloadsKept
`;
const REMOVED_OPTIONS: ReadonlySet<string> = new Set(REMOVED_NAMES.trim().split(/\s+/));

export function isRemovedOption(name: string): boolean {
  return REMOVED_OPTIONS.has(name);
}

/** Splits stored options into those that still exist, and the names of the others. */
export function withoutRemovedOptions<Value>(options: Readonly<Record<string, Value>>): {
  options: Record<string, Value>;
  removed: string[];
} {
  const current = Object.entries(options).filter(([name]) => !isRemovedOption(name));
  return {
    options: Object.fromEntries(current),
    removed: Object.keys(options).filter(isRemovedOption),
  };
}

/** The one warning about all removed options that `where` names, or none if it names none. */
export function removedOptionsWarnings(where: string, removed: readonly string[]): string[] {
  if (removed.length === 0) return [];
  const verbs = removed.length === 1 ? 'no longer exists, and is' : 'no longer exist, and are';
  return [`${where}: ${removed.join(', ')} ${verbs} ignored`];
}

const MAX_REMEMBERED_WARNINGS = 1_000;
const warned = new Set<string>();

/** Returns the stored options that still exist. Warns of the others, once for each `where`. */
export function dropRemovedOptionsAndWarn(where: string, stored: object): Record<string, unknown> {
  const { options, removed } = withoutRemovedOptions<unknown>({ ...stored });
  for (const warning of removedOptionsWarnings(where, removed)) {
    if (!warned.has(warning)) process.emitWarning(warning, { code: 'config-removed-key' });
    if (warned.size < MAX_REMEMBERED_WARNINGS) warned.add(warning);
  }
  return options;
}
