import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, type RequestListener } from "node:http";
import type { AddressInfo } from "node:net";
import { type TestContext, test } from "node:test";
import { HttpClient, type HttpRequest } from "./http-client.ts";

async function serve(t: TestContext, listener: RequestListener): Promise<{ client: HttpClient; put: HttpRequest }> {
  const server = createServer(listener).listen(0, "127.0.0.1");
  await once(server, "listening");
  const client = new HttpClient({ maxSockets: 1 });
  t.after(() => {
    client.close();
    server.close().closeAllConnections();
  });
  return {
    client,
    put: { method: "PUT", url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, timeoutMs: 60_000 },
  };
}

test("queued requests share a connection, and a 409 response resolves instead of rejecting", async (t) => {
  const sockets = new Set<unknown>();
  const { client, put } = await serve(t, (request, response) => {
    sockets.add(request.socket);
    request.pipe(response.writeHead(409));
  });
  const responses = await Promise.all(["é", "锁"].map((body) => client.request({ ...put, body })));
  assert.deepEqual(
    responses.map(({ status, body }) => `${status} ${body}`),
    ["409 é", "409 锁"],
  );
  assert.equal(sockets.size, 1);
});

test("a request with a truncated response is reported as sent, and one with a failed TLS handshake as not sent", async (t) => {
  const { client, put } = await serve(t, (_request, response) => response.write("part", () => response.destroy()));
  await assert.rejects(client.request(put), { name: "HttpFailure", sent: true });
  await assert.rejects(client.request({ ...put, url: String(put.url).replace("http", "https") }), { sent: false });
});

test("a body that never ends times out", async (t) => {
  const { client, put } = await serve(t, (_request, response) => response.write("part"));
  await assert.rejects(client.request({ ...put, timeoutMs: 100 }), { code: "ETIMEDOUT" });
});

test("an aborted request, or one pending at close(), rejects with sent: false if it was queued and sent: true if it was in flight", async (t) => {
  const received = Promise.withResolvers<void>();
  const { client, put } = await serve(t, () => received.resolve());
  const inFlight = assert.rejects(client.request(put), { code: "ABORT_ERR", sent: true });
  const queued = assert.rejects(client.request(put), { code: "ABORT_ERR", sent: false });
  await received.promise;
  await assert.rejects(client.request({ ...put, signal: AbortSignal.timeout(1) }), { code: "ABORT_ERR", sent: false });
  client.close();
  await Promise.all([inFlight, queued]);
});
