/** `httpHandler` through a forward proxy. */
// Needs its own process: it changes the default CAs and the global proxy
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { setGlobalProxyFromEnv } from "node:http";
import { createServer } from "node:https";
import { test } from "node:test";
import { setDefaultCACertificates } from "node:tls";
import { httpHandler } from "../../../src/integrations/http/index.ts";
import { CertificateAuthority } from "../../cli/certificates.ts";
import { ForwardProxy } from "../../support/forward-proxy.ts";
import { endpoint, outage, secrets, serve, until } from "./handler-fixture.ts";

const authority = await CertificateAuthority.create();
const files = await authority.sign("shop");
const tls = { cert: readFileSync(files.cert), key: readFileSync(files.key) };
setDefaultCACertificates([readFileSync(authority.cacert, "utf8")]);
await authority[Symbol.asyncDispose]();

async function tlsEndpoint(t, onPost) {
  const server = createServer(tls, (request, response) =>
    request.method === "HEAD" ? response.end() : onPost(request, response),
  );
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  return `https://127.0.0.1:${server.address().port}`;
}

test("probes and tasks use the given proxy, and never that of the environment", async (t) => {
  using proxy = await ForwardProxy.start();
  proxy.credentials = "worker:p@ss";
  const http = { proxy: proxy.url.replace("//", "//worker:p%40ss@") };
  const { url } = await endpoint(t, () => [200, { result: "plain" }]);
  const tlsUrl = await tlsEndpoint(t, (_, response) => response.end('{"result":"tls"}'));
  t.after(setGlobalProxyFromEnv({ http_proxy: http.proxy, https_proxy: http.proxy }));
  assert.deepEqual([await serve(t, url).run(1), await serve(t, tlsUrl).run(1), proxy.requests], ["plain", "tls", []]);

  assert.equal(await serve(t, `${url}/run?v=1`, { http }).run(1), "plain");
  assert.equal(await serve(t, tlsUrl, { http }).run(1), "tls");
  const tunnel = `CONNECT ${new URL(tlsUrl).host}`;
  assert.deepEqual(proxy.requests, [`HEAD ${url}/run?v=1`, `POST ${url}/run?v=1`, tunnel, tunnel]);
});

test("a tunnel that is refused for a task uses no attempt, and the warning omits the password", async (t) => {
  using proxy = await ForwardProxy.start();
  const url = await tlsEndpoint(t, (_, response) => response.end('{"result":"done"}'));
  proxy.credentials = "worker:other";
  const warning = outage(url);
  const http = { proxy: proxy.url.replace("//", "//worker:hunter2@"), probe: "afterFailure" };
  const result = serve(t, url, { http }).run(1);
  assert.match(await warning, /407/);
  assert.doesNotMatch(await warning, /hunter2/);
  proxy.credentials = "worker:hunter2";
  assert.equal(await result, "done");
});

test("a request that breaks inside a tunnel uses an attempt", async (t) => {
  using proxy = await ForwardProxy.start();
  let runs = 0;
  const url = await tlsEndpoint(t, (request) => (runs++, request.socket.destroy()));
  await assert.rejects(serve(t, url, { http: { proxy: proxy.url } }).run(1), /may have run/);
  assert.equal(runs, 1);
});

for (const [stage, reply] of [
  ["before its response", ""],
  ["in the TLS handshake", "HTTP/1.1 200 OK\r\n\r\n"],
]) {
  test(`a tunnel that stalls ${stage} is closed, and counts as not run`, async (t) => {
    using proxy = await ForwardProxy.start();
    proxy.onTunnel = (socket) => socket.write(reply);
    const http = { proxy: proxy.url, timeoutMs: 200, onOutage: "fail" };
    await assert.rejects(serve(t, await tlsEndpoint(t, assert.fail), { http }).run(1), /has not run the request/);
    await until("the tunnel is closed", () => assert.deepEqual([proxy.requests.length, proxy.tunnels.size], [1, 0]));
  });
}

test("a plain request has not run if the TLS handshake with its proxy fails", async (t) => {
  using proxy = await ForwardProxy.start();
  const { url } = await endpoint(t, assert.fail);
  const http = { proxy: proxy.url.replace("http:", "https:"), probe: "afterFailure", onOutage: "fail" };
  await assert.rejects(serve(t, url, { http }).run(1), /has not run the request/);
});

test("a password with a bare percent sign is refused, and not shown", () => {
  assert.throws(() => httpHandler("http://127.0.0.1/", { secrets, proxy: "http://user:hunter2%@127.0.0.1" }), {
    code: "INVALID_ARGUMENT",
    message: /^(?!.*hunter2).*encodeURIComponent/,
  });
});

test("a proxy must be an HTTP URL, which the error omits", () => {
  assert.throws(() => httpHandler("http://127.0.0.1/", { secrets, proxy: "socks5://user:hunter2@127.0.0.1" }), {
    code: "INVALID_ARGUMENT",
    message: /^(?!.*hunter2).*proxy is not an HTTP URL/,
  });
});
