/**
 * Tracks the age of revisions for periodic compaction. A sample says that a revision was committed no later than a time
 * on this member's monotonic clock. Replaying the log, lagging behind the leader and receiving a report late all make a
 * revision look younger than it is, so none of them causes an early compaction.
 */

const SAMPLES_PER_RETENTION = 10;

interface Sample {
  readonly at: number;
  readonly revision: number;
}

/** Members exchange ages, because their clocks have different origins. */
export type ReportedSample = readonly [ageMs: number, revision: number];

export class RevisionSamples {
  readonly retentionMs: number;
  /** Ascending in time and in revision. Of those older than the retention, only the newest is needed. */
  readonly #samples: Sample[] = [];

  constructor(retentionMs: number) {
    this.retentionMs = retentionMs;
  }

  /** Adds a sample, unless the revision is unchanged or the last sample is recent. */
  record(at: number, revision: number): void {
    const samples = this.#samples;
    const last = samples.at(-1);
    const intervalMs = this.retentionMs / SAMPLES_PER_RETENTION;
    if (last !== undefined && (revision <= last.revision || at - last.at < intervalMs)) return;
    samples.push({ at, revision });
    while (samples[1] !== undefined && at - samples[1].at >= this.retentionMs) samples.shift();
  }

  /** Returns the newest revision that is known to be as old as the retention. */
  expiredRevision(now: number): number | null {
    return this.#samples.findLast(({ at }) => now - at >= this.retentionMs)?.revision ?? null;
  }

  report(now: number): ReportedSample[] {
    return this.#samples.map(({ at, revision }) => [Math.floor(now - at), revision]);
  }

  /** Adds the samples of another member's report. Ignores a malformed one. */
  merge(now: number, report: unknown): void {
    if (!Array.isArray(report) || !report.every(isReportedSample)) return;
    const reported = report.map(([ageMs, revision]): Sample => ({ at: now - ageMs, revision }));
    const all = [...this.#samples.splice(0), ...reported].sort((a, b) => a.at - b.at);
    for (const { at, revision } of all) this.record(at, revision);
  }
}

function isReportedSample(value: unknown): value is ReportedSample {
  return Array.isArray(value) && value.length === 2 && value.every((n) => Number.isSafeInteger(n) && n >= 0);
}
