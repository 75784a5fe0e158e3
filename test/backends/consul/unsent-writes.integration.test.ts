import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../src/backends/consul/index.ts";
import { HttpClient } from "../../../src/shared/node/http-client.ts";
import { givesUp, PATIENT } from "../../jobs/unsent-writes.ts";
import { missing } from "../../support/programs.ts";
import { CONSUL, ConsulServer } from "./server.ts";

test("an addition that is aborted while its batch waits for a connection is left out", {
  skip: missing(CONSUL),
}, async (t) => {
  const server = await ConsulServer.start();
  t.after(() => server.remove());
  await using q = await connect(server.url, { connectTimeoutMs: 60_000 });
  const controller = new AbortController();
  const request = Reflect.get(HttpClient.prototype, "request");
  t.mock.method(HttpClient.prototype, "request", function (options) {
    const response = request.call(this, options);
    // The pool has not assigned a connection yet.
    if (options.body?.includes(`"${btoa("111")}"`)) controller.abort();
    return response;
  });
  const counter = q.counter("a");
  const aborted = { ...PATIENT, signal: controller.signal };
  await Promise.all([counter.add(1, PATIENT), givesUp(counter.add(10, aborted)), counter.add(100, PATIENT)]);
  assert.equal(await counter.get(PATIENT), 101n);
});
