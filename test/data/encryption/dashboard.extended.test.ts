import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { readEncryptionKeys } from "../../../src/cli/ui/encryption-keys.ts";
import { createDashboard } from "../../../src/dashboard/server/index.ts";
import { serveDashboard } from "../../../src/dashboard/server/server.ts";
import { RunningCommand } from "../../cli/command.ts";
import { caller, NOW, startDashboard } from "../../integrations/dashboard/fixture.ts";
import { plantInMessages, plantInTasks, Secrets } from "./planted-secrets.ts";
import { NEW, OLD, oldCodec } from "./sample-keys.ts";

const secrets = new Secrets();
const VIEWS = [
  ["getTask", { type: "flow", id: "done" }, "input result stepResult stepError childResult0 childError"],
  ["getTask", { type: "flow", id: "failed" }, "error errorCause"],
  ["getTask", { type: "flow", id: "suspended" }, "input progress"],
  ["getTaskLog", { type: "flow", id: "done" }, "log stepLog"],
  ["listTasks", { type: "flow" }, "input error"],
  ["listTasks", { id: "failed" }, "input error"],
  ["getOverview", {}, "error"],
  ["listSchedules", {}, "schedule"],
  ["listDeadLetters", { name: "mail" }, "queueLetter largeQueueLetter queueError"],
  ["listDeadLetters", { name: "news", group: "g" }, "topicLetter topicReason"],
] as const;

let cluster;
before(async () => {
  cluster = await startDashboard();
  await Promise.all([plantInTasks, plantInMessages].map((plant) => plant(cluster.q, secrets.of, { codec: oldCodec })));
});
after(() => cluster.close());

async function serve(t, options) {
  const server = await serveDashboard({ host: "127.0.0.1", port: 0 }, options);
  t.after(() => server.close());
  return caller(server.url);
}

async function assertShows(call) {
  for (const [route, input, kinds] of VIEWS) {
    const text = JSON.stringify(await call(route, input));
    for (const kind of kinds.split(" ")) assert.ok(text.includes(secrets.of(kind)), `${route} lacks ${kind}`);
    assert.doesNotMatch(text, /quorate\.enc|\[encrypted/);
  }
}

test("without the key it shows placeholders, even if its client has the key", async (t) => {
  const client = cluster.q;
  for (const call of [cluster.call, await serve(t, { client }), await serve(t, { client, encryptionKeys: [NEW] })]) {
    for (const [route, input] of VIEWS) {
      const text = JSON.stringify(await call(route, input));
      assert.doesNotMatch(text, /SECRET|quorate\.enc/);
      assert.match(text, /\[encrypted with the key \\"old\\"\]/);
    }
  }
});

test("with the key it shows values, errors and logs", async (t) => {
  await assertShows(await serve(t, { client: cluster.q, encryptionKeys: [NEW, OLD] }));
});

test("quorate ui encrypts its writes with the keys from a file, and refuses them without", async (t) => {
  const folder = mkdtempSync(join(tmpdir(), "quorate-keys-"));
  t.after(() => rmSync(folder, { recursive: true }));
  writeFileSync(join(folder, "keys"), JSON.stringify([OLD]));
  const flags = [`--endpoints=${cluster.endpoints[0]}`, "--command-timeout=60s", "--dial-timeout=60s"];
  const command = new RunningCommand(["ui", "--port=0", "--encryption-keys-file=keys", ...flags], { cwd: folder });
  t.after(() => command.signal("SIGKILL"));
  const call = caller((await command.waitForOutput(/^Dashboard: (\S+)\n/m))[1]);
  await assertShows(call);

  const echo = cluster.q.tasks.define("echo", async (input, task) => [input, await task.receive("m")], {
    codec: oldCodec,
  });
  await echo.submit(0);
  for (const [route, input] of [
    ["submitTask", { type: "echo", id: "1", input: '"a"' }],
    ["sendTaskMessage", { type: "echo", id: "1", name: "m", value: '"b"', messageId: "1", ...NOW }],
  ]) {
    await assert.rejects(cluster.call(route, input), { code: "ENCRYPTION_KEY_MISSING", message: /encryptionKeys/ });
    await call(route, input);
  }
  await using _worker = echo.start();
  assert.deepEqual(await echo.handle("1").result(), ["a", "b"]);

  await call("submitTask", { type: "plain", id: "1", input: "7" });
  assert.equal((await cluster.call("getTask", { type: "plain", id: "1" })).input.text, "7");
});

test("errors about keys quote no secret", () => {
  const read = (text, file) => readEncryptionKeys(file, { env: { QUORATE_ENCRYPTION_KEYS: text } });
  assert.equal(read(JSON.stringify([OLD]))[0].id, "old");
  assert.equal(read(""), undefined);
  for (const refused of [
    () => read(OLD.secret),
    () => read(JSON.stringify(OLD)),
    () => read("", OLD.secret),
    () => createDashboard({ client: cluster.q, encryptionKeys: OLD.secret }),
    () => createDashboard({ client: cluster.q, keys: [OLD] }),
  ]) {
    assert.throws(refused, ({ message }) => /keys/.test(message) && !message.includes("1a1a"));
  }
});
