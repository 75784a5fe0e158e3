import assert from "node:assert/strict";
import { test } from "node:test";
import { ManualClock } from "../../shared/grpc/testing/manual-clock.ts";
import { OverdueTimer } from "./overdue-timer.ts";

test("each callback runs after its own delay unless it is cancelled, and all share one timer", () => {
  const clock = new ManualClock();
  const overdue = new OverdueTimer(clock, 100);
  const origin = clock.now();
  const ran: string[] = [];
  const start = (name: string) => overdue.start(() => ran.push(`${name} at ${clock.now() - origin}`));
  start("cancelled").cancel();
  clock.advance(30);
  start("a");
  clock.advance(30);
  start("b");
  start("cancelled").cancel();
  assert.equal(clock.pending, 1);
  clock.advance(240);
  assert.equal(clock.pending, 0);
  overdue.start(() => start("c"));
  clock.advance(1_000);
  assert.deepEqual(ran, ["a at 130", "b at 160", "c at 500"]);
});
