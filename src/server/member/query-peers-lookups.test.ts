import assert from "node:assert/strict";
import { test } from "node:test";
import { queryPeers, STARTUP_LOOKUP_ATTEMPTS } from "./query-peers.ts";

async function attemptsWith(code: string, lookupAttempts?: number): Promise<number> {
  let attempts = 0;
  const connect = () => {
    attempts++;
    return Promise.reject(Object.assign(new Error(code), { code }));
  };
  const environment = { network: { connect }, logger: { warn: () => undefined, debug: () => undefined } };
  const options = { initialAdvertisePeerUrls: [], initialCluster: [{ name: "b", peerUrls: ["http://b.test:2380"] }] };
  assert.deepEqual(await queryPeers(options, environment as never, lookupAttempts), []);
  return attempts;
}

test("only a startup check waits for a slow lookup, and none waits for a dead member", async () => {
  assert.equal(await attemptsWith("EINPROGRESS", STARTUP_LOOKUP_ATTEMPTS), STARTUP_LOOKUP_ATTEMPTS);
  assert.equal(await attemptsWith("ETIMEDOUT", STARTUP_LOOKUP_ATTEMPTS), 1);
  assert.equal(await attemptsWith("EINPROGRESS"), 1);
});
