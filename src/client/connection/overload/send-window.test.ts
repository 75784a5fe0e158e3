import assert from "node:assert/strict";
import { test } from "node:test";
import type { Clock } from "../../../environment.ts";
import { type Outcome, SendWindow, type Ticket } from "./send-window.ts";

const TIMEOUT_MS = 3_000;

/** A window at its lowest limit, whose time the test sets. Its timers never fire. */
class Fixture {
  now = 0;
  readonly window: SendWindow;

  constructor() {
    const clock = { now: () => this.now, soon: () => undefined, after: () => ({ cancel: () => undefined }) };
    this.window = new SendWindow(clock as unknown as Clock);
    // A server that answers a burst one call at a time proves that it is saturated.
    for (const ticket of this.enter(8)) {
      this.now += 200;
      this.window.leave(ticket, "responded");
    }
  }

  enter(length: number): Ticket[] {
    return Array.from({ length }, () => this.window.enter("acquire", TIMEOUT_MS));
  }

  end(tickets: readonly Ticket[], outcome: Outcome = "failed"): void {
    for (const ticket of tickets) this.window.leave(ticket, outcome);
  }
}

for (const [idleMs, state] of [
  [100, "ended"],
  [2_000, "sent"],
] as const) {
  test(`a waiting call is ${state} if the queue was empty for ${idleMs} ms after shedding`, () => {
    const fixture = new Fixture();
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
  const fixture = new Fixture();
  const start = fixture.now;
  const [first, late] = [fixture.enter(4), fixture.enter(4)];
  fixture.now = start + 1_000;
  const [old] = fixture.enter(1);
  fixture.now = start + 2_200;
  fixture.end(first);
  fixture.now = start + TIMEOUT_MS;
  const [recent] = fixture.enter(1);
  fixture.end(late, "timedOut");
  assert.deepEqual([old?.state, recent?.state], ["ended", "sent"]);
});
