import assert from "node:assert/strict";
import { test } from "node:test";
import { FrameProgress } from "./frame-progress.ts";

test("at most one receipt is due per interval, across frames", () => {
  const progress = new FrameProgress();
  const due = [0, 10, 49, 50].map((now, sequence) => progress.recordPart(sequence, now, 50));
  assert.deepEqual(due, [true, false, false, true]);
});

test("the buffered data of a frozen sender stops counting when its pongs stop", () => {
  const progress = new FrameProgress();
  for (const now of [0, 50, 100]) {
    progress.recordPart(1, now, 50);
    assert.equal(progress.isPongOverdue(now), false);
    progress.recordPong(now + 30);
  }
  for (const now of [150, 200, 250]) progress.recordPart(1, now, 50);
  assert.equal(progress.isPongOverdue(250), true);
  progress.recordPong(260);
  assert.equal(progress.isPongOverdue(300), false);
});

test("data counts while the pongs wait behind it, even if one was just ahead", () => {
  const progress = new FrameProgress();
  progress.recordPart(1, 0, 50);
  progress.recordPong(1);
  progress.recordPart(1, 50, 50);
  assert.equal(progress.isPongOverdue(10_000), false);
});
