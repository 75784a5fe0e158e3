import assert from "node:assert/strict";
import { test } from "node:test";
import { FairQueue, Flow } from "./fair-queue.ts";
import { ManualClock } from "./testing/manual-clock.ts";

/** A clock that runs one event-loop iteration at a time, and on which work can consume time. */
class IterationClock extends ManualClock {
  #callbacks: (() => void)[] = [];
  #spentMs = 0;

  override now(): number {
    return super.now() + this.#spentMs;
  }

  override soon(run: () => void): void {
    this.#callbacks.push(run);
  }

  override runImmediates(): void {
    for (const run of this.#callbacks.splice(0)) run();
  }

  spend(ms: number): void {
    this.#spentMs += ms;
  }
}

test("connections are served round-robin, and share one time slice per event-loop iteration", () => {
  const clock = new IterationClock();
  const fairQueue = new FairQueue(clock);
  const log: string[] = [];
  const add = (flow: Flow, name: string): void => {
    flow.add(() => {
      log.push(name);
      clock.spend(3);
    });
  };
  const [greedy, modest] = [new Flow(fairQueue, 1), new Flow(fairQueue, 1)];
  for (let n = 0; n < 7; n++) add(greedy, `greedy ${n}`);
  add(modest, "modest 0");
  add(modest, "modest 1");
  assert.deepEqual(
    log.splice(0),
    ["greedy 0", "greedy 1", "greedy 2"],
    "the first items fit in the slice and run immediately",
  );
  clock.runImmediates();
  assert.deepEqual(log.splice(0), ["greedy 3", "modest 0", "greedy 4"]);
  clock.runImmediates();
  assert.deepEqual(log.splice(0), ["modest 1", "greedy 5", "greedy 6"]);
  clock.runImmediates();
  add(modest, "modest 2");
  assert.deepEqual(log, ["modest 2"]);
});

test("work added by a running item is queued, and runs in order after that item", () => {
  const clock = new IterationClock();
  const fairQueue = new FairQueue(clock);
  const log: string[] = [];
  const [one, other] = [new Flow(fairQueue, 1), new Flow(fairQueue, 1)];
  one.add(() => {
    log.push("first");
    one.add(() => log.push("third"));
    other.add(() => log.push("fourth"));
    log.push("second");
  });
  clock.runImmediates();
  assert.deepEqual(log, ["first", "second", "third", "fourth"]);
});
