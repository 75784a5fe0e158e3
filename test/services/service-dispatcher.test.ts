/**
 * Tests the dispatcher with Node's built-in undici: through `fetch`, and with both versions of undici's handler
 * interface.
 */
import assert from "node:assert/strict";
import { hash } from "node:crypto";
import { once } from "node:events";
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import { type AddressInfo, createServer as createTcpServer } from "node:net";
import { after, describe, test } from "node:test";
import {
  type ServiceDispatcher,
  type ServiceDispatchOptions,
  serviceDispatcher,
} from "../../src/client/discovery/adapters/service-dispatcher.ts";
import type { Registration } from "../../src/client/discovery/registry/registration.ts";
import type { Services } from "../../src/client/discovery/registry/services.ts";
import { eventually } from "../support/eventually.ts";
import { realServices } from "./real-time.ts";

type RequestHandler = (request: IncomingMessage, response: ServerResponse) => void;

async function listen(server: Server | ReturnType<typeof createTcpServer>): Promise<number> {
  await new Promise<void>((resolve) => void server.listen(0, "127.0.0.1", resolve));
  return (server.address() as AddressInfo).port;
}

async function startInstance(
  services: Services,
  id: string,
  handler: RequestHandler = echo(id),
): Promise<Registration> {
  const server = createServer(handler);
  after(() => {
    server.closeAllConnections();
    server.close();
  });
  return await services.register({ service: "shop", id, address: "127.0.0.1", port: await listen(server) });
}

/** Registers an instance on a port that refuses connections. */
async function registerDeadInstance(services: Services, id: string): Promise<void> {
  const server = createTcpServer();
  const port = await listen(server);
  await new Promise((resolve) => void server.close(resolve));
  await services.register({ service: "shop", id, address: "127.0.0.1", port });
}

const echo =
  (id: string): RequestHandler =>
  async (request, response) => {
    let body = "";
    for await (const chunk of request) body += String(chunk);
    response.end(`${id}: ${request.method} ${request.url} ${body}`);
  };

const dropConnection: RequestHandler = (request) => request.socket.destroy();

function setUp(options: ServiceDispatchOptions = {}) {
  const services = realServices();
  const dispatcher = serviceDispatcher(services, { policy: "roundRobin", timeoutMs: 60_000, ...options });
  after(() => dispatcher.close());
  const call = async (url: string, init: RequestInit = {}): Promise<string> =>
    (await fetch(url, { ...init, dispatcher })).text();
  return { services, dispatcher, call };
}

describe("fetch with a service dispatcher", { timeout: 600_000 }, () => {
  test("routes requests to instances as they join and leave", async () => {
    const { services, call } = setUp();
    const a = await startInstance(services, "a");
    assert.equal(await call("http://shop/x?y=1"), "a: GET /x?y=1 ");
    await startInstance(services, "b");
    const seen = new Set<string>();
    await eventually("both instances respond", async () => assert.equal(seen.add(await call("http://shop/")).size, 2), {
      withinMs: 60_000,
    });
    await a.drain();
    await eventually(
      "only b receives requests",
      async () => {
        const responses = [await call("http://shop/"), await call("http://shop/")];
        assert.deepEqual(responses, ["b: GET / ", "b: GET / "]);
      },
      { withinMs: 60_000 },
    );
  });

  test("skips instances that refuse connections, even with a body that can be read only once", async () => {
    const { services, call } = setUp();
    await registerDeadInstance(services, "a");
    await registerDeadInstance(services, "b");
    await startInstance(services, "c");
    for (let n = 0; n < 3; n++) {
      assert.equal(await call("http://shop/", { method: "POST", body: `order ${n}` }), `c: POST / order ${n}`);
    }
  });

  test("retries on another instance after a broken connection, if the request is idempotent", async () => {
    const { services, call } = setUp({ outliers: { failures: 1_000 } });
    await startInstance(services, "a", dropConnection);
    await startInstance(services, "b");
    for (let n = 0; n < 4; n++) assert.equal(await call("http://shop/"), "b: GET / ");
    const headers = { "Idempotency-Key": "1" };
    for (let n = 0; n < 4; n++) assert.equal(await call("http://shop/", { method: "POST", headers }), "b: POST / ");
    const posts = [call("http://shop/", { method: "POST" }), call("http://shop/", { method: "POST" })];
    const outcomes = await Promise.allSettled(posts);
    assert.deepEqual(outcomes.map(({ status }) => status).sort(), ["fulfilled", "rejected"]);
  });

  test("rejects when the request is aborted or times out", async () => {
    const { services, dispatcher } = setUp();
    let requestCount = 0;
    await startInstance(services, "a", () => {
      requestCount++;
    });
    const reason = new Error("enough");
    const controller = new AbortController();
    const waiting = fetch("http://shop/", { signal: controller.signal, dispatcher });
    waiting.catch(() => undefined);
    await eventually("the instance has received the request", () => assert.equal(requestCount, 1), {
      withinMs: 60_000,
    });
    controller.abort(reason);
    await assert.rejects(waiting, reason);
    const withShortTimeout = setUp({ timeoutMs: 50 });
    const causeOf = (call: Promise<string>) =>
      call.then(String, ({ cause }: { cause: { code: string } }) => cause.code);
    // The first call can time out before the list of instances has been read.
    await eventually(
      "the service is known to have no instance",
      async () => assert.equal(await causeOf(withShortTimeout.call("http://shop/")), "NO_INSTANCE"),
      { withinMs: 60_000 },
    );
    await startInstance(withShortTimeout.services, "a", () => undefined);
    await eventually(
      "the instance is discovered",
      async () => assert.equal(await causeOf(withShortTimeout.call("http://shop/")), "TIMEOUT"),
      {
        withinMs: 60_000,
      },
    );
    // The aborted request was not retried.
    assert.equal(requestCount, 1);
  });

  test("with a service domain, passes requests for other hosts through", async () => {
    const { services, call } = setUp({ domain: "service.quorate." });
    await startInstance(services, "a");
    const other = createServer(echo("other"));
    after(() => other.close());
    const port = await listen(other);
    assert.equal(await call("http://shop.service.quorate/"), "a: GET / ");
    assert.equal(await call(`http://127.0.0.1:${port}/`), "other: GET / ");
    assert.throws(() => setUp({ domain: "." }), { code: "INVALID_ARGUMENT" });
  });

  test("delivers a large body completely to a slow reader", async () => {
    const { services, dispatcher } = setUp();
    const bytes = Buffer.alloc(4 << 20, "x");
    await startInstance(services, "a", (_request, response) => void response.end(bytes));
    const response = await fetch("http://shop/", { dispatcher });
    let length = 0;
    for await (const chunk of response.body ?? []) {
      length += chunk.length;
      await new Promise((resolve) => setImmediate(resolve));
    }
    assert.equal(length, bytes.length);
  });
});

/** Dispatches a request with undici's controller-based handler interface, and records the callbacks in `events`. */
function dispatchWithController(dispatcher: ServiceDispatcher, request: object) {
  const events: string[] = [];
  const { promise: ended, resolve } = Promise.withResolvers<unknown>();
  let controller: { pause(): void; resume(): void; abort(reason: unknown): void; readonly paused: boolean } | undefined;
  dispatcher.dispatch(
    { origin: "http://shop", path: "/", method: "GET", ...request },
    {
      onRequestStart: (given: typeof controller) => {
        controller = given;
        events.push("start");
      },
      onResponseStart: (given: unknown, status: number) => {
        assert.equal(given, controller);
        events.push(String(status));
        controller?.pause();
        setTimeout(() => controller?.resume(), 5);
      },
      onResponseData: (_given: unknown, data: Buffer) => void events.push(data.toString()),
      onResponseEnd: () => resolve(null),
      onResponseError: (_given: unknown, error: unknown) => resolve(error),
    },
  );
  return { events, ended, abort: (reason: unknown) => controller?.abort(reason) };
}

describe("controller-based handlers", { timeout: 600_000 }, () => {
  test("see a single request, even if it is retried", async () => {
    const { services, dispatcher } = setUp({ outliers: { failures: 1_000 } });
    await startInstance(services, "a", dropConnection);
    await startInstance(services, "b");
    for (let n = 0; n < 3; n++) {
      const { events, ended } = dispatchWithController(dispatcher, {});
      assert.equal(await ended, null);
      assert.deepEqual(events, ["start", "200", "b: GET / "]);
    }
  });

  test("can abort the request, and receive the error if every attempt fails", async () => {
    const { services, dispatcher } = setUp();
    let requestCount = 0;
    await startInstance(services, "a", () => {
      requestCount++;
    });
    const { ended, abort, events } = dispatchWithController(dispatcher, {});
    await eventually("the instance has received the request", () => assert.equal(requestCount, 1), {
      withinMs: 60_000,
    });
    const reason = new Error("enough");
    abort(reason);
    assert.equal(await ended, reason);
    assert.deepEqual(events, ["start"]);
    await services.drain("shop", "a");
    await registerDeadInstance(services, "b");
    await eventually(
      "only the dead instance is up",
      async () => {
        const last = dispatchWithController(dispatcher, { method: "POST" });
        assert.equal(((await last.ended) as { code: string }).code, "ECONNREFUSED");
        assert.deepEqual(last.events, []);
      },
      { withinMs: 60_000 },
    );
  });
});

test("a WebSocket reaches an instance", async (t) => {
  const server = createServer().on("upgrade", ({ headers }, socket) => {
    t.after(() => socket.destroy());
    const accept = hash("sha1", `${headers["sec-websocket-key"]}258EAFA5-E914-47DA-95CA-C5AB0DC85B11`, "base64");
    const head = `HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Accept: ${accept}`;
    socket.write(`${head}\r\n\r\n\x81\x05hello`, "latin1");
  });
  t.after(() => server.close());
  const services = realServices();
  await services.register({ service: "feed", address: "127.0.0.1", port: await listen(server) });
  await using dispatcher = serviceDispatcher(services);
  const [{ data }] = await once(new WebSocket("ws://feed/", { dispatcher }), "message");
  assert.equal(data, "hello");
});
