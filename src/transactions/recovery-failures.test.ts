import assert from "node:assert/strict";
import { test } from "node:test";
import { logOf } from "../shared/arguments/warning.ts";
import { ManualClock } from "../shared/grpc/testing/manual-clock.ts";
import { participantClosed } from "./databases/errors.ts";
import { RecoveryFailures } from "./recovery-failures.ts";

test("only recovery that keeps failing is reported, every five minutes", (t) => {
  const clock = new ManualClock();
  const { mock } = t.mock.method(logOf(clock), "warn", () => undefined);
  const failures = new RecoveryFailures(clock, "two-phase");
  const warningsAfter = (passes: number, ...errors: Error[]): number => {
    for (let n = 0; n < passes; n++, clock.advance(10_000)) failures.onPass(errors);
    return mock.callCount();
  };
  const down = new Error("stock is unreachable");
  assert.equal(warningsAfter(9, participantClosed("stock")), 0);
  assert.deepEqual([warningsAfter(2, down), warningsAfter(1), warningsAfter(2, down)], [0, 0, 0]);
  assert.deepEqual([warningsAfter(1, down), warningsAfter(29, down), warningsAfter(1, down)], [1, 1, 2]);
  assert.match(
    JSON.stringify(mock.calls[0]?.arguments),
    /failed for 20 s.*stock is unreachable.*QUORATE_RECOVERY_FAILING/,
  );
});
