import assert from "node:assert/strict";
import { test } from "node:test";
import { RenewalProof } from "./renewal-proof.ts";

test("the handshake counts once a write is committed", () => {
  const proof = new RenewalProof(100, 2_500);
  assert.equal(proof.record(110, 120, "sync"), Number.NEGATIVE_INFINITY);
  assert.equal(proof.record(130, 140, "write"), 100);
});

test("a request counts only after one that was sent a full report delay after its response", () => {
  const proof = new RenewalProof(0, 2_500);
  proof.record(1_000, 3_000, "write");
  assert.equal(proof.record(5_499, 9_000, "write"), 0);
  assert.equal(proof.record(5_500, 9_000, "write"), 1_000);
});

test("responses from a leader that commits nothing do not renew the session", () => {
  const proof = new RenewalProof(0, 2_500);
  proof.record(10, 20, "write");
  for (let now = 1_000; now < 20_000; now += 1_000) assert.ok(proof.record(now, now + 1, "sync") <= 10);
  assert.equal(proof.record(20_000, 20_001, "write"), 17_000);
});
