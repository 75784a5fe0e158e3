// Keeps nginx's configuration in step with the service registry, while one server is killed and another starts.
import { execFileSync, spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { freeUrl, startStore } from "./support/cluster.ts";
import { Demo, kill, root } from "./support/demo.ts";
import { sendRequests } from "./support/requests.ts";
import { until } from "./support/until.ts";

const hasNginx = spawnSync("nginx", ["-v"]).status === 0;
if (!hasNginx) console.log("nginx is not on the PATH, so this run only renders its configuration");

await using demo = new Demo();
const { url } = await startStore(demo);
await demo.start("server", url, "a");
const b = await demo.start("server", url, "b");

const proxy = new URL(await freeUrl());
const config = join(demo.directory, "nginx.conf");
const template = [join(root, "bin/quorate"), "template", join(root, "examples/template/nginx.conf.eta"), config];
demo.spawn(process.execPath, [...template, "--endpoints", url], { RUN: demo.directory, LISTEN: proxy.host });
await printUpstreams("a, b");

const flags = ["-p", demo.directory, "-c", config];
// A reload closes idle connections, so each request opens its own.
const send = (): Promise<Response> => fetch(proxy, { headers: { connection: "close" } });
if (hasNginx) {
  for (const name of ["temp", "logs"]) await mkdir(join(demo.directory, name));
  demo.spawn("nginx", [...flags, "-g", "daemon off;"], {}, async (nginx) => {
    // Killing the master process would leave its workers running.
    if (spawnSync("nginx", [...flags, "-s", "stop"]).status !== 0) nginx.kill();
    await once(nginx, "exit");
  });
  await until("nginx to start", async () => (await send()).text());
  await sendRequests(send, ["a", "b"], "  through nginx: ");
}

await kill(b);
console.log("killed b; its registration expires within 10 s");
if (hasNginx) await sendRequests(send, ["a"], "  through nginx: ");
await printUpstreams("a");

await demo.start("server", url, "c");
console.log("started c");
await printUpstreams("a, c");
if (hasNginx) {
  // In production, `quorate template --exec "nginx -s reload"` does this after every change.
  execFileSync("nginx", [...flags, "-s", "reload"], { stdio: "pipe" });
  await until("nginx to reload", async () => (await (await send()).text()) === "c");
  await sendRequests(send, ["a", "c"], "  through nginx: ");
}

async function printUpstreams(expected: string): Promise<void> {
  await until(`nginx.conf to list ${expected}`, async () => {
    const servers = (await readFile(config, "utf8")).matchAll(/weight=\d+; # (\w+)/g);
    return Array.from(servers, ([, id]) => id).join(", ") === expected;
  });
  console.log(`nginx.conf lists ${expected}`);
}
