import assert from "node:assert/strict";
import { test } from "node:test";
import { RevisionSamples } from "./revision-samples.ts";

test("a report keeps its ages on another clock and under a longer retention", () => {
  const [peer, own] = [new RevisionSamples(100), new RevisionSamples(1_000)];
  peer.record(70_000, 5);
  own.record(0, 1);
  own.merge(10, peer.report(70_400));
  assert.deepEqual([own.expiredRevision(609), own.expiredRevision(610), own.expiredRevision(9_000)], [null, 5, 5]);
});

test("the samples of a member that never leads are bounded", () => {
  const samples = new RevisionSamples(100);
  for (let now = 0; now <= 1_000; now++) {
    samples.record(now, now);
    samples.merge(now, samples.report(now));
  }
  assert.deepEqual([samples.report(1_000).length, samples.expiredRevision(1_000)], [11, 900]);
});

test("a malformed report is ignored", () => {
  const samples = new RevisionSamples(100);
  for (const report of [null, 7, {}, [null], [[500]], [["500", 3]], [[-1, 3]], [[500, 1.5]]]) samples.merge(0, report);
  assert.deepEqual(samples.report(0), []);
});
