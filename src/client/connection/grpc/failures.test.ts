import assert from "node:assert/strict";
import { test } from "node:test";
import { GrpcStatus } from "../../../errors.ts";
import { classifyFailure } from "../remote/classify-failure.ts";
import { failureOf, failureOfFault } from "./failures.ts";

const ENDPOINT = "127.0.0.1:2379";

test("a Go context error from etcd becomes UNAVAILABLE and is classified for a retry on another member", () => {
  for (const text of ["context deadline exceeded", "context canceled"]) {
    const failure = failureOf(GrpcStatus.unknown, text, ENDPOINT);
    assert.equal(failure.code, "UNAVAILABLE");
    assert.match(failure.message, /127\.0\.0\.1:2379: context/);
    // A read is retried on another member. A write may have taken effect.
    assert.deepEqual(classifyFailure(failure), { mayTakeEffect: true, remedy: "elsewhere", suspectReason: "silent" });
  }
});

test("an unrecognized error with the status UNKNOWN gets the code UNKNOWN and is classified as not retryable", () => {
  const failure = failureOf(GrpcStatus.unknown, "something else", ENDPOINT);
  assert.equal(failure.code, "UNKNOWN");
  assert.equal(classifyFailure(failure).remedy, "none");
});

test("a transport fault leaves a write's outcome unknown, unless the request certainly did not arrive", () => {
  const reasons = ["lost", "overdue", "broken"] as const;
  for (const reason of reasons) {
    const fault = { reason, status: GrpcStatus.internal, text: "so", mayHaveArrived: true };
    assert.equal(classifyFailure(failureOfFault(fault, ENDPOINT)).mayTakeEffect, true, reason);
    const failure = failureOfFault({ ...fault, mayHaveArrived: false }, ENDPOINT);
    assert.deepEqual(
      classifyFailure(failure),
      { mayTakeEffect: false, remedy: "elsewhere", suspectReason: null },
      reason,
    );
  }
  const tooLarge = {
    reason: "tooLarge",
    status: GrpcStatus.resourceExhausted,
    text: "",
    mayHaveArrived: true,
  } as const;
  assert.equal(classifyFailure(failureOfFault(tooLarge, ENDPOINT)).mayTakeEffect, true);
});
