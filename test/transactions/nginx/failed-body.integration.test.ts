/** A body of `nodeListener` that fails halfway, behind nginx. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { nodeListener } from "../../../src/core.ts";
import { eventually } from "../../support/eventually.ts";
import { freePort } from "../../support/ports.ts";
import { missing, NGINX } from "../../support/programs.ts";
import { ServerProcess } from "../../support/server-process.ts";

process.removeAllListeners("warning");

async function* rows(ending: string) {
  yield Buffer.from("first,");
  await (ending === "/events" ? new Promise(() => undefined) : sleep(100));
  if (ending === "/failing") throw new Error("the store is unavailable");
  yield Buffer.from("last");
}

const listener = nodeListener(async (request) => {
  const { pathname } = new URL(request.url);
  const headers = { "content-type": pathname === "/events" ? "text/event-stream" : "text/csv" };
  return new Response(ReadableStream.from(rows(pathname)), { headers });
});

for (const version of ["1.0", "1.1"]) {
  for (const transport of ["TCP", "a Unix socket"]) {
    const name = `with HTTP/${version} over ${transport}, a failed body does not look complete, and events are streamed`;
    test(name, { skip: missing(NGINX), timeout: 120_000 }, async (t) => {
      const nginx = new ServerProcess({ name: "nginx" });
      const [file, path] = [join(nginx.folder, "nginx.conf"), join(nginx.folder, "socket")];
      const server = createServer(listener).listen(transport === "TCP" ? { host: "127.0.0.1", port: 0 } : { path });
      t.after(() => (server.close().closeAllConnections(), nginx.remove()));
      await once(server, "listening");
      const upstream = transport === "TCP" ? `127.0.0.1:${server.address().port}` : `unix:${path}:`;
      const address = `127.0.0.1:${await freePort()}`;
      const paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(
        (kind) => `${kind}_temp_path ${file}.${kind};`,
      );
      const proxy = `proxy_http_version ${version}; proxy_buffering off; proxy_pass http://${upstream};`;
      const http = `access_log off; ${paths.join(" ")} server { listen ${address}; location / { ${proxy} } }`;
      writeFileSync(file, `daemon off; master_process off; pid ${file}.pid; events {} http { ${http} }`);
      nginx.start("nginx", ["-e", "stderr", "-c", file]);
      const textAt = async (ending) => {
        const response = await fetch(`http://${address}${ending}`);
        if (!response.ok) throw new Error(`status ${response.status}`);
        return await response.text();
      };
      await eventually("nginx serves", async () => assert.equal(await textAt("/whole"), "first,last"), {
        withinMs: 60_000,
      });

      await assert.rejects(textAt("/failing"), /terminated|status 502/);
      for await (const chunk of (await fetch(`http://${address}/events`)).body)
        return assert.equal(Buffer.from(chunk).toString(), "first,");
      assert.fail("no event arrived");
    });
  }
}
