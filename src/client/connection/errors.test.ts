import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { describe, test } from "node:test";
import { GrpcStatus, type QuorateError } from "../../errors.ts";
import { etcdErrors } from "../../shared/wire/etcd-errors.ts";
import { CallFailure } from "./channel.ts";
import { remoteError, storeErrors } from "./errors.ts";
import { classifyFailure } from "./remote/classify-failure.ts";

describe("an error response from a member", () => {
  test("gets the code that belongs to its etcd error message, regardless of its status", () => {
    for (const [name, make] of Object.entries(etcdErrors)) {
      const { code, status, retryable, message } = make();
      assert.deepEqual(remoteError(status, message), { code, status, retryable }, name);
      assert.equal(remoteError(GrpcStatus.unknown, message).code, code, name);
    }
  });

  test("gets the name of its gRPC status as the code if the message is not one of etcd's", () => {
    assert.deepEqual(remoteError(12, "x"), { code: "UNIMPLEMENTED", status: 12, retryable: false });
    assert.deepEqual(remoteError(4, "x"), { code: "DEADLINE_EXCEEDED", status: 4, retryable: false });
    assert.equal(remoteError(14, "x").retryable, true);
    assert.deepEqual(remoteError(99, "x"), { code: "UNKNOWN", status: 2, retryable: false });
  });

  test("leaves a write's outcome unknown only for the expected etcd errors, such as timeouts, a leader change and NOSPACE", () => {
    const unknownOutcome = Object.entries(etcdErrors)
      .filter(([, make]) => classifyFailure(CallFailure.answered(make().status, make().message)).mayTakeEffect)
      .map(([name]) => name);
    assert.deepEqual(unknownOutcome, [
      "noSpace",
      "notEnoughStartedMembers",
      "leaderChanged",
      "serverStopped",
      "timeout",
      "timeoutDueToLeaderFail",
      "timeoutDueToConnectionLost",
      "timeoutWaitAppliedIndex",
      "unhealthy",
      "corrupt",
      "watchCanceled",
      "requestCanceled",
      "deadlineExceeded",
    ]);
  });
});

test("the table in errors.ts lists every store error, and its retryable column matches the errors of storeErrors", () => {
  const source = readFileSync(new URL("./errors.ts", import.meta.url), "utf8");
  const rows = new Map(
    Array.from(source.matchAll(/^ \* \| `([A-Z_]+)` \|.*\| (yes|no)[^|]*\|$/gm), ([, code = "", retryable]) => [
      code,
      retryable,
    ]),
  );
  const cause = new Error("cause");
  const errors: QuorateError[] = [
    storeErrors.outcomeUnknown("x", cause),
    storeErrors.timeout("x", 1, null),
    storeErrors.aborted("x", cause),
    storeErrors.closed("x"),
    storeErrors.unavailable("x", []),
    storeErrors.noLeader("x", cause),
    storeErrors.compacted(1, 2),
    storeErrors.unauthenticated("x"),
    storeErrors.permissionDenied("x"),
    storeErrors.watchCanceled("x"),
    storeErrors.invalidArgument("x"),
  ];
  assert.equal(errors.length, Object.keys(storeErrors).length);
  for (const { code, retryable } of errors) assert.equal(rows.get(code), retryable ? "yes" : "no", code);
  assert.deepEqual(
    new Set(rows.keys()),
    new Set([...errors.map(({ code }) => code), "REQUEST_TOO_LARGE", "RESPONSE_TOO_LARGE"]),
  );
});
