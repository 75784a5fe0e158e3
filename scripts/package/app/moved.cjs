// Uses each large feature for the first time after the package's directory has moved, as it does during a deploy.
// Runs in a directory with its own copy of the package. The argument names the build: "esm" or "cjs".
const assert = require("node:assert/strict");
const { renameSync } = require("node:fs");

async function main() {
  const quorate = process.argv[2] === "esm" ? await import("quorate") : require("./node_modules/quorate/dist/cjs");
  const { directory } =
    process.argv[2] === "esm"
      ? await import("quorate/files")
      : require("./node_modules/quorate/dist/cjs/backends/files");
  const url = process.env.CLIENT_URL;
  const embedded = await quorate.start({ dataDir: "data", listenClientUrls: [url] });
  renameSync("node_modules", "previous");

  const q = await quorate.connect(url);
  const type = q.tasks.define("double", (n, task) => task.step("double", () => 2 * n));
  type.start();
  assert.equal(await (await type.submit(2)).result(), 4);
  await q.schedules.put("yearly", { cron: "0 9 1 1 *", task: "double" });
  await q.queue("q").send("message");
  assert.equal((await q.queue("q").length()).ready, 1);
  await q.topic("t").publish("event");

  await q.lock("a").run(() => q.transaction((tx) => tx.on(q.kv).put("a", "committed")));
  assert.equal((await embedded.kv.get("a")).value, "committed");
  const order = q.sagas.define("order", quorate.saga().step("pay", { run: () => "paid" }));
  assert.deepEqual(await (await order.start(null)).result(), { pay: "paid" });

  await q.services.register({ service: "store", address: "127.0.0.1", port: Number(new URL(url).port) });
  const response = await quorate.serviceFetch(q.services)("http://store/health");
  assert.equal((await response.json()).health, "true");

  await q.files("reports", { storage: directory("blobs") }).put("a.txt", "contents");
  await q.close();
  await embedded.close();
}

void main().then(() => console.log("done"));
