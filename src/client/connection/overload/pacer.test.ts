import assert from "node:assert/strict";
import { test } from "node:test";
import { Pacer, type TimedPublish } from "./pacer.ts";

const TIMEOUT_MS = 2_000;

/** Publishes 1 KiB at a fixed rate for 20 s, one request at a time. Returns the rate confirmed in time in the second half. */
function goodput(perSecond: number, latencyMs: (records: number) => number): number {
  const pacer = new Pacer();
  let queue: TimedPublish[] = [];
  let published = 0;
  let confirmed = 0;
  for (let now = 0; now < 20_000;) {
    for (; published <= (now * perSecond) / 1000; published++)
      queue.push({ queuedAt: (1000 * published) / perSecond, budgetMs: TIMEOUT_MS, state: "queued" });
    const isAwaited = ({ queuedAt }: TimedPublish): boolean => now - queuedAt < TIMEOUT_MS;
    queue = queue.filter((publish) => publish.state === "queued" && isAwaited(publish));
    pacer.begin(now, queue.at(-1));
    const sent = queue.filter((publish) => pacer.admit(publish, 1024) === "send");
    now += latencyMs(sent.length);
    pacer.responded(now);
    if (now > 10_000) confirmed += sent.filter(isAwaited).length;
  }
  return confirmed / 10;
}

for (const factor of [1.2, 2, 5]) {
  test(`publishes complete at ${factor} times the capacity of a link`, () => {
    const rate = goodput(40 * factor, (records) => 10 + 25 * records);
    assert.ok(rate >= 34, `${rate} of 40 per second`);
  });
}

for (const latencyMs of [5, 400, 900]) {
  test(`a constant latency of ${latencyMs} ms limits nothing`, () => {
    const rate = goodput(1000, () => latencyMs);
    assert.ok(rate >= 990, `${rate} of 1000 per second`);
  });
}

test("a publish that has started is never shed, and one that was shed never starts", () => {
  const pacer = new Pacer();
  const publishAt = (queuedAt: number): TimedPublish => ({ queuedAt, budgetMs: TIMEOUT_MS, state: "queued" });
  // Each request is three times as large as the last, and takes three times as long. A small one is fast again.
  let now = 0;
  for (const records of [4, 12, 36, 4]) {
    pacer.begin(now, undefined);
    pacer.admit(publishAt(now), 1024 * records);
    pacer.responded((now += 25 * records));
  }
  const [started, late] = [publishAt(now), publishAt(now)];
  pacer.begin(now, late);
  pacer.admit(started, 100_000);
  assert.equal(pacer.admit(late, 1), "wait");
  pacer.responded(now + 1_900);
  pacer.begin(now + 1_900, publishAt(now + 1_900));
  assert.deepEqual([pacer.admit(started, 1), pacer.admit(late, 1)], ["send", "shed"]);
  pacer.begin(now + 1_901, late);
  assert.equal(pacer.admit(late, 1), "shed");
});
