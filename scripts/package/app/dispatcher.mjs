// Tests `serviceDispatcher` with Node's fetch and with undici 6, 7 and 8. It wraps Node's own undici, but an application
// may call it through another version.
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync } from "node:fs";
import { createServer } from "node:http";
import { serviceDispatcher, start } from "quorate";

const server = createServer((request, response) => response.end(request.url)).listen(0, "127.0.0.1");
await once(server, "listening");
const { port } = server.address();
const q = await start({ dataDir: mkdtempSync("data-") });
await q.services.register({ service: "shop", address: "127.0.0.1", port });
const dispatcher = serviceDispatcher(q.services, { domain: "localhost" });
for (const url of ["http://shop.localhost/cart", `http://127.0.0.1:${port}/cart`]) {
  assert.equal(await (await fetch(url, { dispatcher })).text(), "/cart");
  for (const name of ["undici6", "undici7", "undici8"]) {
    const undici = await import(name);
    assert.equal(await (await undici.request(url, { dispatcher })).body.text(), "/cart", name);
    assert.equal(await (await undici.fetch(url, { dispatcher })).text(), "/cart", name);
  }
}
await dispatcher.close();
await q.close();
server.close();
console.log("done");
