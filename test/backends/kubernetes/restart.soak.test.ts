import assert from "node:assert/strict";
import { test } from "node:test";
import { contend } from "../conformance/contention.ts";
import { createAccount, grant } from "./accounts.ts";
import { LONG_LIMITS } from "./clients.ts";
import { ApiServer, missingApiServer } from "./server.ts";

test("8 processes with a service account contend for locks while the API server is killed", {
  skip: missingApiServer(),
}, async (t) => {
  const server = await ApiServer.start();
  t.after(() => server.stop());
  const { user, token } = await createAccount(server, "default", "app");
  await grant(server, user);
  const { acquisitions } = await contend({
    module: new URL("../../../src/backends/kubernetes/index.ts", import.meta.url),
    url: "kubernetes://default",
    options: { ...LONG_LIMITS, sessionTtlMs: 10_000, kubeconfig: server.kubeconfig({ user: { token } }) },
    faults: [() => server.restart(), () => server.restart()],
  });
  assert.ok(acquisitions >= 24);
});
