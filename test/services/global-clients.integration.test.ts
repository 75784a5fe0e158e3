/** The HTTP adapters beside an application's global `fetch`, global dispatcher and proxy. */
// Needs its own process: it changes those globals, and the default CAs
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer, setGlobalProxyFromEnv } from "node:http";
import { Agent, createServer as createTlsServer, request } from "node:https";
import { createRequire } from "node:module";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { afterEach, describe, test } from "node:test";
import { setDefaultCACertificates } from "node:tls";
import { findGlobalDispatchers } from "../../src/client/connection/fetch-protocol.ts";
import { wasNotDeliveredTo } from "../../src/client/connection/not-delivered.ts";
import { serviceDispatcher, serviceFetch } from "../../src/index.ts";
import { CertificateAuthority } from "../cli/certificates.ts";
import { ForwardProxy } from "../support/forward-proxy.ts";
import { fromNpm } from "../support/install.ts";
import { freePort } from "../support/ports.ts";
import { missing } from "../support/programs.ts";
import { realServices } from "./real-time.ts";

const CLIENTS = fromNpm("undici and msw", [
  "undici6@npm:undici@6.29.2",
  "undici7@npm:undici@7.30.5",
  "undici8@npm:undici@8.14.1",
  "msw@3.0.13",
]);
const load = createRequire(join(CLIENTS.directory, "index.js"));
const POST = { method: "POST", body: "book" };
const textOf = async (response: Promise<Response>) => await (await response).text();

async function startShop(t, { tls, service = "shop", address = "127.0.0.1" } = {}) {
  const bodies: string[] = [];
  const respond = async (incoming, response) => {
    if (incoming.url === "/moved") return void response.writeHead(307, { location: "/order" }).end();
    bodies.push(await text(incoming));
    response.end(`real ${incoming.url}`);
  };
  const listener = (incoming, response) => void respond(incoming, response);
  const server = tls ? createTlsServer(tls, listener) : createServer(listener);
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  const [services, { port }] = [realServices(), server.address()];
  await services.register({ service, address, port });
  return { services, bodies, port, origin: `http://127.0.0.1:${port}` };
}

describe("the HTTP adapters", { skip: missing(CLIENTS), timeout: 120_000 }, () => {
  const [plain, { legacy, current }] = [fetch, findGlobalDispatchers()];
  afterEach(() => {
    globalThis.fetch = plain;
    globalThis[Symbol.for("undici.globalDispatcher.1")] = legacy;
    globalThis[Symbol.for("undici.globalDispatcher.2")] = current;
  });

  test("serviceFetch reaches an msw server that starts after its creation, also as the global fetch", async (t) => {
    const { services, bodies } = await startShop(t);
    await using call = serviceFetch(services);
    const mock = load("msw/node").setupServer(load("msw").http.post("*/order", () => new Response("mock")));
    for (const global of [plain, call]) {
      globalThis.fetch = global;
      mock.listen();
      assert.equal(await textOf(call("http://shop/order", POST)).finally(() => mock.close()), "mock");
    }
    assert.deepEqual(bodies, []);
  });

  test("serviceFetch routes a request once if it is the global fetch, or behind a wrapper of it", async (t) => {
    const { services, bodies } = await startShop(t);
    await using call = serviceFetch(services);
    const wrapper = async (input, init) => await call(await Promise.resolve(new Request(input, init)));
    for (const global of [call, wrapper]) {
      globalThis.fetch = global;
      const calls = ["order", "order", "moved"].map((path) => textOf(fetch(`http://shop/${path}`, POST)));
      assert.deepEqual(await Promise.all(calls), Array(3).fill("real /order"));
    }
    assert.deepEqual(bodies, Array(6).fill("book"));
  });

  test("serviceFetch routes a call whose URL is that of an instance with a request in flight", async (t) => {
    const { services, port } = await startShop(t, { service: "localhost", address: "localhost" });
    await using call = serviceFetch(services);
    const url = `http://localhost:${port}/order`;
    const mock = t.mock.method(globalThis, "fetch", async () =>
      mock.mock.callCount() === 0 ? await Promise.resolve().then(() => call(url)) : new Response("mock"),
    );
    assert.equal(await textOf(call(url)), "mock");
  });

  for (const name of ["undici6", "undici7", "undici8"]) {
    test(`serviceDispatcher works beside the global agent of ${name}, and as the global dispatcher`, async (t) => {
      const { services, origin } = await startShop(t);
      const undici = load(name);
      undici.setGlobalDispatcher(new undici.Agent());
      await using dispatcher = serviceDispatcher(services, { domain: "localhost" });
      for (const global of [undici.getGlobalDispatcher(), dispatcher]) {
        undici.setGlobalDispatcher(global);
        for (const url of ["http://shop.localhost/order", `${origin}/order`])
          for (const send of [fetch, undici.fetch])
            assert.equal(await textOf(send(url, { ...POST, dispatcher })), "real /order");
      }
    });
  }

  test("serviceDispatcher routes a request once inside a wrapper that is the global dispatcher", async (t) => {
    const { services, origin } = await startShop(t);
    const { RetryAgent, interceptors, setGlobalDispatcher } = load("undici8");
    await using all = serviceDispatcher(services);
    await using some = serviceDispatcher(services, { domain: "localhost" });
    setGlobalDispatcher(new RetryAgent(all));
    assert.equal(await textOf(fetch("http://shop/order")), "real /order");
    setGlobalDispatcher(some.compose(interceptors.deduplicate()));
    for (const url of ["http://shop.localhost", origin]) assert.equal(await textOf(fetch(`${url}/a`)), "real /a");
  });

  for (const name of ["undici7", "undici8"]) {
    test(`a later MockAgent of ${name} sees the body of a request`, async (t) => {
      const { services, bodies, origin } = await startShop(t);
      await using dispatcher = serviceDispatcher(services);
      await using call = serviceFetch(services);
      const mock = new (load(name).MockAgent)();
      mock.disableNetConnect();
      load(name).setGlobalDispatcher(mock);
      const order = mock.get(origin).intercept({ path: "/order", ...POST });
      order.reply(200, "mock").times(2);
      assert.equal(await textOf(fetch("http://shop/order", { ...POST, dispatcher })), "mock");
      assert.equal(await textOf(call("http://shop/order", POST)), "mock");
      assert.deepEqual(bodies, []);
    });
  }

  test("a POST whose tunnel a proxy could not open goes to another instance", async (t) => {
    await using authority = await CertificateAuthority.create();
    const { cert, key } = await authority.sign("shop");
    setDefaultCACertificates([readFileSync(authority.cacert, "utf8")]);
    const { services, bodies } = await startShop(t, { tls: { cert: readFileSync(cert), key: readFileSync(key) } });
    const port = await freePort();
    await services.register({ service: "shop", address: "127.0.0.1", port });
    using proxy = await ForwardProxy.start();
    t.after(setGlobalProxyFromEnv({ https_proxy: proxy.url }));
    await using call = serviceFetch(services, { policy: "roundRobin" });
    await using dispatcher = serviceDispatcher(services, { policy: "roundRobin" });
    for (const send of [call, (url, init) => fetch(url, { ...init, dispatcher })]) {
      proxy.requests.length = 0;
      for (let n = 0; n < 3; n++) assert.equal(await textOf(send("https://shop/order", POST)), "real /order");
      assert.ok(proxy.requests.includes(`CONNECT 127.0.0.1:${port}`));
    }
    assert.equal(bodies.length, 6);

    const agent = new Agent({ proxyEnv: { https_proxy: proxy.url } });
    const [error] = await once(request(`https://127.0.0.1:${port}`, { agent }).end(), "error");
    assert.equal(await wasNotDeliveredTo(error, { host: "127.0.0.1", port }), true);
    assert.equal(await wasNotDeliveredTo(error, { host: "127.0.0.1", port: port + 1 }), false);
  });

  test("a POST is not repeated if the tunnel fails for the target of its redirect", async (t) => {
    using proxy = await ForwardProxy.start();
    const location = `https://127.0.0.1:${await freePort()}/`;
    let orders = 0;
    const server = createServer((_, response) => (orders++, response.writeHead(303, { location }).end()));
    await once(server.listen(0, "127.0.0.1"), "listening");
    t.after(() => server.close().closeAllConnections());
    const services = realServices();
    for (const id of ["a", "b"])
      await services.register({ service: "shop", id, address: "127.0.0.1", port: server.address().port });
    t.after(setGlobalProxyFromEnv({ https_proxy: proxy.url }));
    for (const options of [{}, { fetch: (url, init) => fetch(url, init) }]) {
      await using call = serviceFetch(services, options);
      await assert.rejects(call("http://shop/order", POST), { message: "fetch failed" });
    }
    assert.deepEqual([orders, proxy.requests.length], [2, 2]);
  });
});
