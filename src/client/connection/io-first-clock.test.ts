import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { ManualClock } from "../../shared/grpc/testing/manual-clock.ts";
import { ioFirstClock } from "./io-first-clock.ts";

describe("a timer that is due", () => {
  test("fires immediately if no input is pending", () => {
    const clock = new ManualClock();
    let ran = 0;
    ioFirstClock(clock, () => false).after(10, () => ran++);
    clock.advance(9);
    assert.equal(ran, 0);
    clock.advance(1);
    assert.equal(ran, 1);
  });

  test("fires after pending input and the callbacks that it schedules", () => {
    const clock = new ManualClock();
    const order: string[] = [];
    const ioFirst = ioFirstClock(clock, () => {
      order.push("polled");
      clock.soon(() => order.push("scheduled"));
      return true;
    });
    ioFirst.after(10, () => order.push("ran"));
    clock.advance(10);
    assert.deepEqual(order, ["polled", "scheduled", "ran"]);
  });

  test("does not fire if it is cancelled while pending input is processed, or earlier", () => {
    const clock = new ManualClock();
    let ran = 0;
    const timer = ioFirstClock(clock, () => {
      clock.soon(() => timer.cancel());
      return true;
    }).after(10, () => ran++);
    const early = ioFirstClock(clock, () => true).after(5, () => ran++);
    early.cancel();
    clock.advance(20);
    assert.equal(ran, 0);
  });
});
