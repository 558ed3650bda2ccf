const NAMES = `
  accountAnswerMs accountIdleMs answerMs backoffMs beatMs blobCopyMs blobFetchMs blobKeepMs
  blobRefusals blobStallMs blobsAtOnce bodyBytes catchUpMs cellHeaderBytes changeMs closeMs
  collectAfterMs collectEveryMs commitMs commitTicks contactMs containerEndMs containerLineLength
  containerLogBytes containerLogLines containerRemoveMs coreWaitMs createMs devicesMs
  electionTicks engineGoneMs engineMs engineQuickMs entryBytes fenceMarginMs filesAtOnce
  filesWaiting forwardMs forwardedMs gatewayGoneMs gpuFreeMs gpuGiveWayMs handOverQuietMs
  headerBytes headersMs healthyMs heldBytes heldNotices hostAnswerMs hostBeatMs hostGoneMs hostsMs
  hubAnswers hubQuestions hubWaitMs interruptAgainMs interruptMs keptEntries kernelReplayMessages
  kernelSessions lostQuorumMs majorityMs maxQueued maxStarts maxYields mostBackoffMs
  mostEntryBytes mostReopenMs outputWaitMs outputWindowBytes processLogBytes
  proposeMs providerWaitMs readyWaitMs recordBytes recoveryMs redisCommandMs releaseMs reopenMs
  reopenRoomBytes requestMs restartMs saveMs savesAtOnce schedulerFailures schedulerFailuresMs
  shutdownMs signInAttemptMs signIns sleepsAtOnce slowTurnMs snapshotBytes snapshotEntries
  stalledMs standbyDelayMs standbyTurnMs standbysAtOnce storeConnectMs storeReadsAtOnce
  storeRetryMs storeTries streamBeatMs suspectMs tableBytes tickMs tornadoFrameBytes
  totalBacklogBytes traceCheckMs trashCheckMs trustedNotebooks unsteadyMostMs unsteadyMs
  unsteadyWaitMs uploads workloadSilentMs workloadsKept
`;

/**
 * Live options that tune protocols, buffers and retries, and that a site rarely needs. They can be
 * set like any other, but `nbos config` lists them only with `--all` or `--json`.
 */
export const INTERNAL_OPTIONS: ReadonlySet<string> = new Set(NAMES.trim().split(/\s+/));
