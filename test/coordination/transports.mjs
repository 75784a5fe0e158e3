// Calls a dead owner, and one that redirects to a dead server. Run by partitions-transports.integration.test.ts.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { nodeListener } from "../../src/core.ts";
import { testCluster } from "../../src/testkit/index.ts";

async function listen(listener) {
  const server = createServer(listener).listen(0, "127.0.0.1");
  await once(server, "listening");
  return { server, value: `http://127.0.0.1:${server.address().port}` };
}

/** @param closedUrl a URL at which nothing listens */
export async function checkCalls(post, closedUrl, { needsIdempotence = false } = {}) {
  await using cluster = await testCluster({ members: 1 });
  const q = await cluster.connect();
  let requests = 0;
  const successor = await listen((_, response) => response.end());
  const redirecting = await listen(
    (_, response) => (requests++, response.writeHead(303, { location: closedUrl }).end()),
  );
  try {
    for (const idempotent of needsIdempotence ? [true] : [false, true]) {
      const [rooms, stop] = [q.partitions(`rooms ${idempotent}`, { count: 1 }), new AbortController()];
      const owning = rooms.own(() => undefined, { value: closedUrl, signal: stop.signal });
      void owning.then(() => rooms.own(() => undefined, { value: successor.value }));
      const send = async ({ value }, { number }) => {
        // An idempotent call is given up after three other errors.
        if (number === 5) stop.abort();
        await post(value);
        return value;
      };
      assert.equal(await rooms.call("a", send, { idempotent, timeoutMs: 120_000 }), successor.value);
    }
    const rooms = q.partitions("redirected", { count: 1 });
    void rooms.own(() => undefined, { value: redirecting.value });
    await assert.rejects(rooms.call("a", ({ value }) => post(value)));
    assert.equal(requests, 1);
  } finally {
    for (const { server } of [successor, redirecting]) server.close();
  }
}

async function checkStreaming() {
  const [aborted, cancelled] = [Promise.withResolvers(), Promise.withResolvers()];
  const start = (controller) => controller.enqueue(new TextEncoder().encode("first"));
  const handler = async ({ signal }) => {
    signal.addEventListener("abort", aborted.resolve);
    const headers = ["a=1", "b=2"].map((cookie) => ["set-cookie", cookie]);
    return new Response(new ReadableStream({ start, cancel: cancelled.resolve }), { headers });
  };
  const caller = new AbortController();
  const response = await fetch((await listen(nodeListener(handler))).value, { signal: caller.signal });
  assert.deepEqual(response.headers.getSetCookie(), ["a=1", "b=2"]);
  assert.equal(new TextDecoder().decode((await response.body.getReader().read()).value), "first");
  caller.abort();
  await Promise.all([aborted.promise, cancelled.promise]);
}

if (import.meta.main) {
  await checkCalls((url) => fetch(url, { method: "POST" }), process.argv[2], { needsIdempotence: "Bun" in globalThis });
  await checkStreaming();
  console.log("passed");
  process.exit(0);
}
