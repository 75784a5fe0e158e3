import assert from "node:assert/strict";
import { test } from "node:test";
import type { Clock } from "../../../environment.ts";
import { AdaptiveLimit } from "./adaptive-limit.ts";
import { type Outcome, SendWindow, type Ticket } from "./send-window.ts";

const TIMEOUT_MS = 3_000;

/** A window whose time the test sets. Its timers never fire. */
class Fixture {
  now = 0;
  readonly window: SendWindow;

  constructor(limit: number) {
    const clock = { now: () => this.now, soon: () => undefined, after: () => ({ cancel: () => undefined }) };
    this.window = new SendWindow(clock as unknown as Clock, limit);
  }

  enter(length: number): Ticket[] {
    return Array.from({ length }, () => this.window.enter("acquire", TIMEOUT_MS));
  }

  end(tickets: readonly Ticket[], outcome: Outcome = "failed"): void {
    for (const ticket of tickets) this.window.leave(ticket, outcome);
  }
}

test("a slow response raises a permanent limit by a small step, and a fast one at once", () => {
  const limit = new AdaptiveLimit(8, 8);
  limit.responded({ sentAt: 0, load: 8, budgetMs: TIMEOUT_MS }, 400);
  assert.equal(limit.at(400), 8.5);
  limit.responded({ sentAt: 400, load: 8, budgetMs: TIMEOUT_MS }, 410);
  assert.equal(limit.at(410), 400);
});

test("the first call of a burst does not set the latency of an idle server", () => {
  const fixture = new Fixture(32);
  fixture.end(fixture.enter(1), "responded");
  const burst = fixture.enter(18);
  fixture.now = 900;
  fixture.end(burst, "responded");
  // 18 calls took 900 ms, so 10 fit into the goal of 500 ms.
  assert.equal(fixture.enter(40).filter(({ state }) => state === "sent").length, 10);
});

for (const [idleMs, state] of [
  [100, "ended"],
  [2_000, "sent"],
] as const) {
  test(`a waiting call is ${state} if the queue was empty for ${idleMs} ms after shedding`, () => {
    const fixture = new Fixture(4);
    const stateAfter = (waitMs: number): string | undefined => {
      const [sent, waiting] = [fixture.enter(4), fixture.enter(1)];
      fixture.now += waitMs;
      const newer = fixture.enter(1);
      fixture.end(sent);
      const seen = waiting[0]?.state;
      fixture.end([...waiting, ...newer]);
      return seen;
    };
    assert.equal(stateAfter(TIMEOUT_MS + 1), "ended");
    fixture.now += idleMs;
    assert.equal(stateAfter(500), state);
  });
}

test("shedding starts when a call times out after leaving the queue", () => {
  const fixture = new Fixture(4);
  const [first, late] = [fixture.enter(4), fixture.enter(4)];
  fixture.now = 1_000;
  const [old] = fixture.enter(1);
  fixture.now = 2_200;
  fixture.end(first);
  fixture.now = TIMEOUT_MS;
  const [recent] = fixture.enter(1);
  fixture.end(late, "timedOut");
  assert.deepEqual([old?.state, recent?.state], ["ended", "sent"]);
});
