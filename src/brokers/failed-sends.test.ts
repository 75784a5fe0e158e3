import assert from "node:assert/strict";
import { test } from "node:test";
import { ProgressMonitor, STALL_MS } from "../client/connection/progress-monitor.ts";
import { ManualClock } from "../shared/grpc/testing/manual-clock.ts";
import { FailedSends } from "./failed-sends.ts";

function giveUpAfter(ms: number) {
  const clock = new ManualClock();
  const monitor = new ProgressMonitor(clock, "a broker");
  monitor.isSilent = true;
  const sends = new FailedSends(clock, monitor, "sends");
  monitor.failed("a send", new Error("no confirmation"));
  clock.advance(ms);
  sends.add(new Error("no confirmation"));
  monitor.ended("a send");
  monitor.succeeded("opening a channel");
  clock.advance(30_000);
  return { clock, monitor, sends };
}

test("a stall lasts until a send is confirmed, although other requests succeed", () => {
  const { monitor, sends } = giveUpAfter(STALL_MS);
  assert.equal(monitor.state.is, "connecting");
  sends.clear();
  assert.equal(monitor.state.is, "connected");
});

test("a client that has stopped sending recovers after a minute", () => {
  const { monitor, clock } = giveUpAfter(STALL_MS);
  clock.advance(30_000);
  assert.equal(monitor.state.is, "connected");
});

test("a send that fails quickly starts no stall", () => {
  assert.equal(giveUpAfter(1_000).monitor.state.is, "connected");
});
