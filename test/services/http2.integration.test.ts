/** Every user of the global `fetch`, behind an nginx that offers HTTP/2. */
// Needs its own process: it changes the default CAs
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { createSecureServer } from "node:http2";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { after, describe, test } from "node:test";
import { setDefaultCACertificates } from "node:tls";
import { findGlobalDispatcher } from "../../src/client/connection/fetch-protocol.ts";
import { MemoryServer } from "../../src/client/connection/testing/memory-server.ts";
import { MemoryStore } from "../../src/client/connection/testing/memory-store.ts";
import { Kv } from "../../src/client/kv/kv.ts";
import {
  httpCheck,
  httpParticipant,
  kvParticipant,
  participantHandler,
  serviceDispatcher,
  serviceFetch,
} from "../../src/index.ts";
import { nodeClock } from "../../src/shared/node/clock.ts";
import { nodeRandom } from "../../src/shared/node/random.ts";
import { CertificateAuthority } from "../cli/certificates.ts";
import { eventually } from "../support/eventually.ts";
import { FaultProxy } from "../support/fault-proxy.ts";
import { freePort } from "../support/ports.ts";
import { missing, NGINX } from "../support/programs.ts";
import { ServerProcess } from "../support/server-process.ts";
import { realServices } from "./real-time.ts";

const secret = "a secret for these tests, and no others";

describe("fetch behind nginx", { skip: missing(NGINX), timeout: 120_000 }, async () => {
  const authority = await CertificateAuthority.create();
  const { cert, key } = await authority.sign("shop");
  setDefaultCACertificates([readFileSync(authority.cacert, "utf8")]);
  const store = new MemoryStore(new MemoryServer(nodeClock), { clock: nodeClock, random: nodeRandom() });
  const handler = participantHandler(kvParticipant("stock", Kv.on(store)), { secret, work: async () => null });
  const serve = async (request, response) => {
    const { url, headers } = request;
    const body = await buffer(request);
    if (!url.startsWith("/stock/")) return void response.end(headers["x-protocol"]);
    const reply = await handler(new Request(`http://stock${url.slice(6)}`, { method: "POST", headers, body }));
    response.writeHead(reply.status, Object.fromEntries(reply.headers)).end(await reply.bytes());
  };
  const service = createServer((request, response) => void serve(request, response));
  await once(service.listen(0, "127.0.0.1"), "listening");
  const [nginx, port] = [new ServerProcess({ name: "nginx" }), await freePort()];
  after(async () => {
    await nginx.remove();
    service.close().closeAllConnections();
    await authority[Symbol.asyncDispose]();
  });
  const paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((name) => `${name}_temp_path ${name};`);
  writeFileSync(
    join(nginx.folder, "nginx.conf"),
    `daemon off; master_process off; pid pid; events {}
    http {
      access_log off; ${paths.join(" ")} keepalive_requests 25; ssl_certificate ${cert}; ssl_certificate_key ${key};
      server {
        listen 127.0.0.1:${port} ssl http2;
        location / { proxy_set_header x-protocol $server_protocol; proxy_pass http://127.0.0.1:${service.address().port}; }
      }
    }`,
  );
  nginx.start("nginx", ["-p", nginx.folder, "-c", "nginx.conf", "-e", "stderr"]);
  const isUp = async () => assert.equal(await (await fetch(`https://127.0.0.1:${port}`)).text(), "HTTP/2.0");
  await eventually("nginx to listen", isUp, { withinMs: 30_000, everyMs: 20 });

  async function servicesAt(port) {
    const services = realServices();
    await services.register({ service: "shop", address: "127.0.0.1", port });
    return services;
  }
  const probe = (check, timeoutMs) => check.probe({ signal: AbortSignal.timeout(timeoutMs) });

  /** Each returns a function that makes one call, with its retries. */
  const CALLERS = {
    async serviceFetch(t, port, attemptTimeoutMs) {
      const call = serviceFetch(await servicesAt(port), { attemptTimeoutMs, timeoutMs: 60_000 });
      t.after(() => call.close());
      return async (method) =>
        assert.equal(await (await call("https://shop/", { method, body: "a" })).text(), "HTTP/1.1");
    },
    async serviceDispatcher(t, port, attemptTimeoutMs) {
      const dispatcher = serviceDispatcher(await servicesAt(port), { attemptTimeoutMs, timeoutMs: 60_000 });
      t.after(() => dispatcher.close());
      return async (method) =>
        assert.equal(await (await fetch("https://shop/", { method, body: "a", dispatcher })).text(), "HTTP/1.1");
    },
    httpParticipant(_t, port, attemptTimeoutMs) {
      const stock = httpParticipant("stock", `https://127.0.0.1:${port}/stock`, { secret, attemptTimeoutMs });
      return async () => assert.deepEqual(await stock.inDoubt({}), []);
    },
  };

  for (const [name, open] of Object.entries(CALLERS)) {
    test(`${name} loses no POST when nginx ends its connections gracefully`, async (t) => {
      const call = await open(t, port, 30_000);
      const loop = async () => {
        for (let n = 0; n < 15; n++) await call("POST");
      };
      await Promise.all(Array.from({ length: 12 }, loop));
    });

    test(`${name} leaves a dead connection`, async (t) => {
      using proxy = await FaultProxy.start(port);
      const call = await open(t, proxy.port, 3_000);
      await call("PUT");
      proxy.killSilently();
      await call("PUT");
    });
  }

  test("httpCheck passes when nginx ends its connections gracefully", async () => {
    const loop = async (_, n) => {
      const check = httpCheck(`https://127.0.0.1:${port}`, { method: ["GET", "HEAD", "POST"][n % 3] });
      for (let round = 0; round < 15; round++) await probe(check, 60_000);
    };
    await Promise.all(Array.from({ length: 12 }, loop));
  });

  test("httpCheck leaves a dead connection after one failure", async () => {
    using proxy = await FaultProxy.start(port);
    const check = httpCheck(`https://127.0.0.1:${proxy.port}`);
    await probe(check, 60_000);
    proxy.killSilently();
    await assert.rejects(probe(check, 100), { name: "TimeoutError" });
    await probe(check, 30_000);
  });

  test("a request's own dispatcher chooses its protocol", async () => {
    await using call = serviceFetch(await servicesAt(port));
    const dispatcher = new (findGlobalDispatcher(2).constructor)();
    assert.equal(await (await call("https://shop/", { dispatcher })).text(), "HTTP/2.0");
    await dispatcher.close();
  });

  test("httpParticipant returns to plain fetch if a gateway refuses its request over HTTP/1.1", async (t) => {
    const versions = [];
    const tls = { cert: readFileSync(cert), key: readFileSync(key), allowHTTP1: true };
    const gateway = async (request, response) => {
      if (versions.push(request.httpVersion) === 1) return;
      if (request.httpVersion === "1.1")
        return void response.writeHead(400).end("No required SSL certificate was sent");
      const headers = Object.entries(request.headers).filter(([name]) => !name.startsWith(":"));
      const body = await buffer(request);
      const reply = await handler(new Request(`http://stock${request.url}`, { method: "POST", headers, body }));
      response.writeHead(reply.status, Object.fromEntries(reply.headers)).end(await reply.bytes());
    };
    const server = createSecureServer(tls, (request, response) => void gateway(request, response));
    await once(server.listen(0, "127.0.0.1"), "listening");
    t.after(() => server.close());
    using proxy = await FaultProxy.start(server.address().port);
    const stock = httpParticipant("stock", `https://127.0.0.1:${proxy.port}`, { secret, attemptTimeoutMs: 3_000 });
    assert.deepEqual(await stock.inDoubt({}), []);
    assert.ok(versions.includes("1.1"));
  });

  for (const allowHTTP1 of [false, true]) {
    test(`a timeout fails only one check of a server that ${allowHTTP1 ? "rejects" : "lacks"} HTTP/1.1`, async (t) => {
      const tls = { cert: readFileSync(cert), key: readFileSync(key), allowHTTP1 };
      const server = createSecureServer(tls, ({ httpVersion }, reply) =>
        reply.writeHead(httpVersion === "2.0" ? 200 : 505).end(),
      );
      await once(server.listen(0, "127.0.0.1"), "listening");
      t.after(() => server.close());
      using proxy = await FaultProxy.start(server.address().port);
      const check = httpCheck(`https://127.0.0.1:${proxy.port}`);
      await probe(check, 60_000);
      proxy.freeze();
      await assert.rejects(probe(check, 100), { name: "TimeoutError" });
      proxy.heal();
      for (let round = 0; round < 2; round++) await probe(check, 60_000);
    });
  }
});
