/** `httpHandler` behind nginx, with rate limits, a stripped prefix and a service that is down. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { freePort } from "../../support/ports.ts";
import { missing, NGINX, PYTHON } from "../../support/programs.ts";
import { directory, endpoint, outage, secrets, serve, until } from "./handler-fixture.ts";
import { EXAMPLES, service } from "./languages-fixture.ts";

const skip = missing(NGINX);

/** Passes `/jobs/…` to `upstream` without that prefix. */
async function nginx(t, upstream, directives = "", rate = "1r/s") {
  const port = await freePort();
  const file = join(directory, `nginx-${port}`);
  const paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(
    (name) => `${name}_temp_path ${file}.${name};`,
  );
  writeFileSync(
    file,
    `daemon off; master_process off; pid ${file}.pid; events {}
    http {
      access_log off; ${paths.join(" ")}
      limit_req_zone $binary_remote_addr zone=jobs:1m rate=${rate};
      server {
        listen 127.0.0.1:${port};
        location = /ready { return 204; }
        location /jobs/ { ${directives} proxy_pass ${upstream}/; }
      }
    }`,
  );
  service(t, ["nginx", "-e", `${file}.log`, "-c", file]);
  await until("nginx is ready", () => fetch(`http://127.0.0.1:${port}/ready`));
  return `http://127.0.0.1:${port}/jobs/run`;
}

for (const [status, rate, attempts, http] of [
  [503, "10r/s", 2, {}],
  [503, "1r/s", 3, {}],
  [503, "1r/s", 1, { outageStatuses: [503] }],
  [429, "10r/s", 1, {}],
] as const) {
  test(`tasks with ${attempts} attempts pass a limit of ${rate} that responds with ${status}`, { skip }, async (t) => {
    const { url, tasks } = await endpoint(t, () => [204]);
    const proxy = await nginx(t, url, `limit_req zone=jobs; limit_req_status ${status};`, rate);
    const { run } = serve(t, proxy, { attempts, http });
    await run();
    // The last response no longer replaces the probe.
    await sleep(2_100);
    await run();
    assert.equal(tasks.length, 2);
  });
}

test("with probes only after a failure, tasks get the whole limit", { skip }, async (t) => {
  const { url, tasks } = await endpoint(t, () => [204]);
  const proxy = await nginx(t, url, "limit_req zone=jobs burst=9 nodelay;", "1r/m");
  const { run } = serve(t, proxy, { http: { probe: "afterFailure" } });
  for (let n = 0; n < 10; n++) await run();
  assert.equal(tasks.length, 10);
});

test("with probes only after a failure, an outage costs one task an attempt", { skip }, async (t) => {
  const port = await freePort();
  const { run, type } = serve(t, await nginx(t, `http://127.0.0.1:${port}`), { http: { probe: "afterFailure" } });
  await assert.rejects(run(), /may have run: status 502/);
  const handle = await type.submit();
  await until("a probe has failed", async () => assert.match((await handle.status()).postponed.message, /HEAD.*502/));
  await endpoint(t, () => [204], { port });
  await handle.result();
});

test("a stripped prefix needs signedPath, and costs no attempt", { skip: skip || missing(PYTHON) }, async (t) => {
  const port = await freePort();
  service(t, ["python3", join(EXAMPLES, "words.py"), "serve", String(port)], {
    SECRETS: JSON.stringify({ default: secrets }),
  });
  await until("the service is ready", () => fetch(`http://127.0.0.1:${port}`, { method: "HEAD" }));
  const url = await nginx(t, `http://127.0.0.1:${port}`);
  const [warning, { run, type, worker }] = [outage(url), serve(t, `${url}?v=1`)];
  const result = run({ text: "one two" });
  assert.match(await warning, /401.*signedPath/);
  await worker.drain();
  serve(t, `${url}?v=1`, { name: type.name, http: { signedPath: "/run?v=1" } });
  assert.equal(await result, 2);
});
