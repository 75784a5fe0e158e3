import assert from "node:assert/strict";
import { test } from "node:test";
import { CallFailure, type Channel } from "../../client/connection/channel.ts";
import { GrpcStatus } from "../../errors.ts";
import { ClusterClient } from "./client.ts";
import type { Endpoint } from "./endpoints.ts";

/** Returns a client whose first endpoint fails every login, and the endpoints at which it has tried to log in. */
function clientAfter(failure: CallFailure): { client: ClusterClient; logins: string[] } {
  const logins: string[] = [];
  const endpoints = ["a", "b"].map((authority) => {
    const channel = {
      call: () => {
        logins.push(authority);
        return authority === "a" ? Promise.reject(failure) : Promise.resolve({ token: "t" });
      },
      onLost: () => undefined,
    } as unknown as Channel;
    return { authority, dial: () => Promise.resolve(channel) } as unknown as Endpoint;
  });
  const user = { name: "root", password: "secret" };
  return { client: new ClusterClient({ endpoints, dialTimeoutMs: 1, commandTimeoutMs: 1, tls: null, user }), logins };
}

test("connect logs in at the next endpoint if a member is unavailable", async () => {
  const { client, logins } = clientAfter(
    new CallFailure("UNAVAILABLE", GrpcStatus.unavailable, "HTTP status 502", { mayHaveArrived: true }),
  );
  await client.connect();
  assert.deepEqual(logins, ["a", "b"]);
});

test("connect does not repeat a rejected password at the next endpoint", async () => {
  const { client, logins } = clientAfter(
    new CallFailure("AUTH_FAILED", GrpcStatus.invalidArgument, "authentication failed", { mayHaveArrived: true }),
  );
  await assert.rejects(client.connect(), { code: "UNAUTHENTICATED" });
  assert.deepEqual(logins, ["a"]);
});
