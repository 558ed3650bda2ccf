/**
 * What the helper says about its process, apart from the variables. The agent and the gateway pass
 * these facts on whole, so a new one arrives in `LiveKernel.report` with no change but here. A fact
 * holds until the helper gives another value, or the process ends.
 */
export interface HelperProcessFacts {
  /** The process has imported libraries whose replication is untested. */
  hasUntested?: boolean | undefined;
}

/** Takes the valid facts from a record of the helper, which user code can forge. */
export function parseProcessFacts(
  record: { [Name in keyof HelperProcessFacts]?: unknown },
): HelperProcessFacts {
  return { ...(record.hasUntested === true && { hasUntested: true }) };
}
