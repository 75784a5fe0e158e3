import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:https";
import { test } from "node:test";
import { findGlobalDispatcher } from "../../src/client/connection/fetch-protocol.ts";
import { serviceFetch } from "../../src/client/discovery/adapters/service-fetch.ts";
import { CertificateAuthority } from "../cli/certificates.ts";
import { realServices } from "./real-time.ts";

test("a TLS failure names two ways to use the dispatcher of a wrapped fetch", async (t) => {
  await using authority = await CertificateAuthority.create();
  const { cert, key } = await authority.sign("shop");
  const server = createServer({ cert: readFileSync(cert), key: readFileSync(key) }, (_, reply) => reply.end("ok"));
  t.after(() => server.close().closeAllConnections());
  await once(server.listen(0, "127.0.0.1"), "listening");
  const services = realServices();
  await services.register({ service: "shop", address: "127.0.0.1", port: server.address().port });
  const Agent = findGlobalDispatcher(2).constructor;
  const [dispatcher, plain] = [new Agent({ connect: { ca: readFileSync(authority.cacert) } }), fetch];
  t.mock.method(globalThis, "fetch", (url, init) => plain(url, { dispatcher, ...init }));

  for (const method of ["GET", "POST"]) {
    await using call = serviceFetch(services);
    await assert.rejects(call("https://shop/", { method }), {
      message: "fetch failed",
      hint: /pass that dispatcher with the request.*fetch: \(url, init\) => fetch\(url, init\)/,
    });
    assert.equal(await (await call("https://shop/", { method, dispatcher })).text(), "ok");
    await using wrapped = serviceFetch(services, { fetch: (url, init) => fetch(url, init) });
    assert.equal(await (await wrapped("https://shop/", { method })).text(), "ok");
  }
});
