/** Instances whose connections get no response, or a late one. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { type AddressInfo, createConnection } from "node:net";
import { describe, type TestContext, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Worker } from "node:worker_threads";
import { type Dispatcher, findGlobalDispatcher } from "../../src/client/connection/fetch-protocol.ts";
import { serviceInterceptor } from "../../src/client/discovery/adapters/service-dispatcher.ts";
import { serviceFetch } from "../../src/client/discovery/adapters/service-fetch.ts";
import { ADAPTERS, startService } from "./adapters.ts";
import { realServices } from "./real-time.ts";

const LONGER_THAN_DELAY_MS = 1_300;

/** Linux ignores connections to a listener whose accept queue is full. */
async function silentPort(t: TestContext): Promise<number> {
  const program = `const server = require("net").createServer().listen({ host: "127.0.0.1", port: 0, backlog: 1 }, () => {
    require("worker_threads").parentPort.postMessage(server.address().port);
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
  })`;
  const worker = new Worker(program, { eval: true, execArgv: [] });
  t.after(() => worker.terminate());
  const [port] = (await once(worker, "message")) as [number];
  for (let n = 0; n < 2; n++)
    await once(
      createConnection(port, "127.0.0.1")
        .on("error", () => undefined)
        .unref(),
      "connect",
    );
  return port;
}

/** Starts a POST whose connections open only when the test says so. */
async function heldPost(t: TestContext, adapter: string, instances: number, { attempts = 3, responseMs = 0 } = {}) {
  const services = realServices();
  const received: string[] = [];
  for (let n = 0; n < instances; n++) {
    const server = createServer((request, response) => {
      received.push(`http://${request.headers.host}`);
      setTimeout(() => request.pipe(response), responseMs);
    });
    t.after(() => server.close().closeAllConnections());
    await once(server.listen(0, "127.0.0.1"), "listening");
    await services.register({ service: "shop", address: "127.0.0.1", port: (server.address() as AddressInfo).port });
  }
  const held: { origin: string; open(): void; refuse(): void }[] = [];
  const dispatch = (request, handler): boolean => {
    const refusal = Object.assign(new Error("refused"), { code: "ECONNREFUSED" });
    held.push({
      origin: request.origin,
      open: () => (findGlobalDispatcher(handler.onConnect ? 1 : 2) as Dispatcher).dispatch(request, handler),
      refuse: () => (handler.onError ? handler.onError(refusal) : handler.onResponseError(null, refusal)),
    });
    return true;
  };
  const options = { attempts, timeoutMs: 120_000 };
  const [direct, interceptor] = [serviceFetch(services, options), serviceInterceptor(services, options)];
  t.after(() => Promise.all([direct.close(), interceptor.close()]));
  const dispatcher = { dispatch: adapter === "fetch" ? dispatch : interceptor(dispatch) };
  const init = { method: "POST", body: "order", dispatcher } as unknown as RequestInit;
  const text = (adapter === "fetch" ? direct : fetch)("http://shop/", init).then((response) => response.text());
  const connection = async (at: number) => {
    while (held[at] === undefined) await sleep(10);
    return held[at];
  };
  return { text, received, held, connection };
}

describe("unreachable instances", { concurrency: true, timeout: 120_000 }, () => {
  for (const adapter of ADAPTERS) {
    test(`${adapter}: a POST avoids an instance that ignores connections`, async (t) => {
      const service = await startService(
        t,
        adapter,
        { policy: "roundRobin", outliers: { failures: 100 } },
        false,
        await silentPort(t),
      );
      assert((await Promise.all(Array.from({ length: 12 }, () => service.call("POST")))).every(Boolean));
      assert.equal(service.received.length, 12);
    });
  }

  for (const adapter of ["fetch", "interceptor"]) {
    for (const winner of [0, 1]) {
      test(`${adapter}: if connection ${winner} opens first, the other sends nothing`, async (t) => {
        const post = await heldPost(t, adapter, 2, { responseMs: 300 });
        const [first, late] = [await post.connection(winner), await post.connection(1 - winner)];
        first.open();
        while (post.received.length === 0) await sleep(10);
        late.open();
        assert.equal(await post.text, "order");
        assert.deepEqual(post.received, [first.origin]);
      });
    }

    test(`${adapter}: a slow connection succeeds although the other instance refuses`, async (t) => {
      const post = await heldPost(t, adapter, 2);
      (await post.connection(1)).refuse();
      (await post.connection(0)).open();
      assert.equal(await post.text, "order");
    });

    for (const [instances, attempts] of [
      [1, 3],
      [2, 1],
    ] as const) {
      test(`${adapter}: with ${instances} instances and ${attempts} attempts, a slow connection stays the only one`, async (t) => {
        const post = await heldPost(t, adapter, instances, { attempts });
        const only = await post.connection(0);
        await sleep(LONGER_THAN_DELAY_MS);
        only.open();
        assert.deepEqual([await post.text, post.held.length], ["order", 1]);
      });
    }

    test(`${adapter}: a slow response starts no other connection`, async (t) => {
      const post = await heldPost(t, adapter, 2, { responseMs: LONGER_THAN_DELAY_MS });
      (await post.connection(0)).open();
      while (post.received.length === 0) await sleep(10);
      const connections = post.held.length;
      assert.deepEqual([await post.text, post.held.length], ["order", connections]);
    });
  }
});
