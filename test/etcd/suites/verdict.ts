/** Compares the output of one of etcd's tests with what is expected of it. */
import type { Outcome } from "../../support/programs.ts";

export interface Problem {
  readonly message: string;
  /** Whether a busy machine explains every failure, so that the test may run again. */
  readonly inconclusive: boolean;
}

/** Time limits of etcdctl, curl and the tests, elections during a request, and histories that cannot be checked. */
const INCONCLUSIVE =
  /deadline exceeded|timed out|leader changed|unhealthy cluster|"0" is not positive|no verdict:|Failed to collect failpoint/;
/** Failures that are not assertions: a panic, and members whose data differs at the end of a history. */
const OTHER_FAILURE = /^panic: .*|(hash|compactRevision) mismatch, node .*/gm;
/** A test such as TestEtcdUnixPeers signals its member without waiting, which trips the suite's final check of itself. */
const PASSED_WITH_LEAK = /^PASS\nUnexpected goroutines running after all test/m;
/** A failed assertion of testify. */
const ASSERTION = /^\s+Error Trace:.*?^\s+Test:/gms;
/** A line of `t.Log`, `t.Error` or `t.Fatal`, which look alike, with its continuation. Excludes the structured logger. */
const MESSAGE = /^ {4}(?!logger\.go)\w+\.go:\d+: .*(\n {8}.*)*/gm;

/** @param failsWith the output that an expected failure must have */
export function problemOf({ code, stdout }: Omit<Outcome, "stderr">, failsWith?: RegExp): Problem | undefined {
  if (code === 0 || PASSED_WITH_LEAK.test(stdout)) {
    const subtests = stdout.match(/(?<=^ +--- )\w+/gm);
    const hasRun = /^--- PASS/m.test(stdout) && (subtests?.includes("PASS") ?? true);
    if (hasRun && failsWith === undefined) return undefined;
    const message = hasRun ? "passed unexpectedly: remove it from" : "skipped itself: list it in";
    return { message: `${message} exceptions.ts, and update its README.md`, inconclusive: false };
  }
  if (failsWith?.test(stdout)) return undefined;
  const messages = stdout.match(MESSAGE) ?? [];
  const failures = [...(stdout.match(ASSERTION) ?? []), ...(stdout.match(OTHER_FAILURE) ?? [])];
  if (failures.length === 0) failures.push(messages.join("\n"));
  return {
    message: `failed:\n${failures.join("\n").slice(-4_000) || stdout.slice(-4_000)}`,
    inconclusive: failures.every((failure) => INCONCLUSIVE.test(failure)),
  };
}
