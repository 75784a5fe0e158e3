import assert from "node:assert/strict";
import { test } from "node:test";
import { GrpcStatus } from "../../../errors.ts";
import { failureOf } from "../grpc/failures.ts";
import { deadlineExceeded } from "../no-response.ts";
import { Reachability } from "./reachability.ts";

for (const [http, status, afterMs, isUnreachable] of [
  [503, GrpcStatus.unavailable, 0, false],
  [503, GrpcStatus.unavailable, 900, false],
  [503, GrpcStatus.unavailable, 1_000, true],
  [503, GrpcStatus.unavailable, 6_000, true],
  [404, GrpcStatus.unimplemented, 6_000, false],
] as const) {
  test(`a proxy's ${http} after ${afterMs} ms shows ${isUnreachable ? "a dead member" : "only a missing route"}`, async () => {
    let now = 50_000;
    const reachability = new Reachability({ now: () => now });
    const call = async () => {
      now += afterMs;
      throw failureOf(status, `received HTTP status ${http}`, "proxy");
    };
    await reachability.check({ call }, 5_000, deadlineExceeded("proxy", true));
    assert.equal(reachability.isUnreachable, isUnreachable);
  });
}
