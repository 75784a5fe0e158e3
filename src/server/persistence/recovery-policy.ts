/**
 * Classifies a log after a crash. `logEnd` and `decide` are decision tables written as pure, total functions, so tests
 * can enumerate every case. `docs/internals/storage.md` describes and proves them.
 */

/** How the log ends. */
export type LogEnd =
  /** Nothing follows the last valid batch. */
  | "clean"
  /**
   * The log ends with an invalid batch, and there is no evidence of a later one. The batch is assumed to be partly
   * written, and so never durable or acknowledged.
   */
  | "torn"
  /** There is evidence of later batches after an invalid one, so durable data was lost. */
  | "damaged";

export interface EndEvidence {
  /** Whether this is the newest segment. The end of any other segment is recorded in its successor's header. */
  readonly newest: boolean;
  /** Whether the segment header is valid. A header is always durable before its segment gets its final name. */
  readonly header: boolean;
  /** Whether only zeros follow the last valid batch. */
  readonly zeros: boolean;
  /** Whether the rest of the segment has a valid record from a batch later than the first invalid batch. */
  readonly later: boolean;
}

/**
 * Classifies the end of a segment that has no successor, or whose valid batches stop short of where its successor
 * continues.
 */
export function logEnd(evidence: EndEvidence): LogEnd {
  if (!evidence.newest || !evidence.header || evidence.later) return "damaged";
  return evidence.zeros ? "clean" : "torn";
}

export interface GroupEvidence {
  readonly end: LogEnd;
  /**
   * "reached" if the log contains the batch that the tail hint reports as durable, "beyond" if it does not, and
   * "doubtful" if the tail file cannot confirm where the log ends.
   */
  readonly hint: "doubtful" | "reached" | "beyond";
  /**
   * "whole" if the entries continue from the newest valid snapshot (or from index 1 without one), and "gap" if some are
   * missing.
   */
  readonly cover: "whole" | "gap";
  /** Whether an earlier startup found data loss that no leader has repaired yet. */
  readonly markedUntrusted: boolean;
  /** Whether peers may be able to restore lost data. */
  readonly repairable: boolean;
}

export type Verdict =
  /** No loss of acknowledged data was detected. */
  | "trust"
  /** Start with the data that was verified, and mark the group as `untrusted`. */
  | "distrust"
  /** Data may have been lost, and no peer can restore it. The caller must raise the revision, or fail. */
  | "doubt"
  /** Acknowledged data was lost and no peer can restore it, so startup must fail. */
  | "refuse";

export interface Decision {
  readonly verdict: Verdict;
  /** Human-readable reasons for the verdict. A torn tail is listed even if the verdict is "trust". */
  readonly reasons: readonly string[];
}

export function decide(evidence: GroupEvidence): Decision {
  const reasons: string[] = [];
  if (evidence.end === "torn") {
    const cause = evidence.hint === "doubtful" ? "is incomplete" : "was being written when the process ended";
    reasons.push(`dropped a batch that ${cause}`);
  }
  const losses: string[] = [];
  if (evidence.end === "damaged") losses.push("the log is damaged before batches that were already synced");
  if (evidence.hint === "beyond") losses.push("the log ends before a batch that was known to be durable");
  if (evidence.cover === "gap") losses.push("entries between the newest good snapshot and the log are missing");
  if (evidence.markedUntrusted)
    losses.push("data loss found at an earlier start has not been repaired by a leader yet");
  if (losses.length > 0)
    return { verdict: evidence.repairable ? "distrust" : "refuse", reasons: [...reasons, ...losses] };
  if (evidence.hint !== "doubtful") return { verdict: "trust", reasons };
  return { verdict: evidence.repairable ? "distrust" : "doubt", reasons };
}
