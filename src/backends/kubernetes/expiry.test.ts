import assert from "node:assert/strict";
import { test } from "node:test";
import { ExpiryTracker } from "./expiry.ts";

const record = { holderIdentity: "a", leaseDurationSeconds: 10, acquireTime: "t0", renewTime: "t0", value: "" };

test("a Lease holder expires one lease duration after this client first saw its latest renewal", () => {
  const tracker = new ExpiryTracker();
  const seen = { record, serverAgeMs: Number.NaN, localAgeMs: 0 };
  assert.equal(tracker.observe("a", { ...seen, now: 1_000 }), 11_000);
  assert.equal(tracker.observe("a", { ...seen, now: 9_000 }), 11_000);
  assert.equal(tracker.observe("b", { ...seen, now: 9_000 }), 19_000);
  assert.equal(tracker.observe("a", { ...seen, record: { ...record, renewTime: "t1" }, now: 9_500 }), 19_500);
});

test("a holder expires early only if its record is old by both the server's clock and the local clock", () => {
  const remaining = (serverAgeMs: number, localAgeMs: number): number =>
    new ExpiryTracker().observe("a", { record, now: 0, serverAgeMs, localAgeMs });
  assert.equal(remaining(13_000, 13_000), 0);
  assert.equal(remaining(8_000, 60_000), 5_000);
  assert.equal(remaining(0, 3_600_000), 10_000);
  assert.equal(remaining(3_600_000, 0), 10_000);
  assert.equal(remaining(-3_600_000, -3_600_000), 10_000);
  assert.equal(remaining(Number.NaN, 3_600_000), 10_000);
});
