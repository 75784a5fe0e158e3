import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { ManualClock } from "../../shared/grpc/testing/manual-clock.ts";
import { ioFirstClock } from "./io-first-clock.ts";

describe("a timer that is due", () => {
  test("runs at once when there is nothing to hear", () => {
    const clock = new ManualClock();
    let ran = 0;
    ioFirstClock(clock, () => false).after(10, () => ran++);
    clock.advance(9);
    assert.equal(ran, 0);
    clock.advance(1);
    assert.equal(ran, 1);
  });

  test("lets be heard what has come, with all that follows from it", () => {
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

  test("does not run when what was heard has cancelled it", () => {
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
