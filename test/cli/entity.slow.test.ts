/** `quorate entity list`, `get`, `watch` and `erase`. */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { encrypted } from "../../src/integrations/encryption/index.ts";
import { breakLot, defineShop } from "../entities/operated.ts";
import { startDashboard } from "../integrations/dashboard/fixture.ts";
import { eventually } from "../support/eventually.ts";
import { quorate, RunningCommand } from "./command.ts";

process.removeAllListeners("warning");
const d = await startDashboard();
after(() => d.close());
const client = ["--endpoints", d.endpoints.join(), "--dial-timeout=60s", "--command-timeout=60s"];

async function run(words, env = {}) {
  const { code, stdout, stderr } = await quorate([...words, ...client], { env });
  return { code, stderr, stdout: Buffer.from(stdout, "latin1").toString() };
}

const [KEY, NOTE] = ["é/7", "\u001b[31m\tred"];
await breakLot(d.q, KEY, NOTE);

test("list shows the types and their entities", async () => {
  await d.q.kv.put("entity/own//state/1", "mine");
  const { stdout } = await run(["entity", "list"]);
  assert.deepEqual(stdout.trimEnd().split("\n").slice(1), ["lot\t1\t0\t0\t0", "wallet\t1\t0\t0\t1"]);
  const listed = await run(["entity", "list", "lot", "--prefix", "é/"]);
  assert.match(listed.stdout, /^é\/7\tclose at \S+Z, failing\t\{"note":"\\u001b\[31m\\tred"\}\n$/);
  const own = await run(["entity", "erase", "own", "1"]);
  assert.deepEqual([own.code, (await d.q.kv.get("entity/own//state/1")).value], [1, "mine"]);
  assert.match(own.stderr, /no entity of the type "own"/);
});

test("get shows the state, the alarms with their failures, and the messages", async () => {
  const [state, , alarm, message] = (await run(["entity", "get", "lot", KEY])).stdout.split("\n");
  assert.equal(state, `state\t${JSON.stringify({ note: NOTE })}`);
  assert.match(alarm, /^alarm\tclose at \S+ with \["late"\]; failing: Error: <i>no<\/i> winner$/);
  assert.match(message, /^message\tfailed: charge with \[40\] from lot "é\/7" to wallet "ada", .*insufficient/);
  const json = JSON.parse((await run(["entity", "get", "wallet", "ada", "-w", "json"])).stdout);
  assert.deepEqual([json.state, json.messages[0].from], [{ cents: 5 }, { type: "lot", key: KEY }]);
  const absent = await run(["entity", "get", "wallet", "bob"]);
  assert.deepEqual([absent.code, absent.stdout], [1, ""]);
});

test("watch follows an entity until erase has deleted it with its call IDs", async (t) => {
  const { wallets } = defineShop(d.q);
  await wallets.get("eve", { callId: "1" }).deposit(1);
  const watch = new RunningCommand(["entity", "watch", "wallet", "eve", ...client]);
  t.after(() => RunningCommand.killAll());
  const shows = (text) => eventually(text, async () => assert.ok(watch.stdout.endsWith(text)), { withinMs: 60_000 });
  await shows('eve\t-\t{"cents":1}\n');
  await wallets.get("eve").deposit(1);
  await shows('eve\t-\t{"cents":2}\n');
  assert.equal((await run(["entity", "erase", "wallet", "eve"])).stdout, "1 erased\n");
  await shows("eve\t-\t[not stored]\n");
  assert.equal(await wallets.get("eve", { callId: "1" }).deposit(7), 7);
});

test("an encrypted entity needs its key, and a role needs only its type's prefix", async () => {
  const keys = [{ id: "k1", secret: Buffer.alloc(32, 7).toString("base64") }];
  const definition = { initial: () => "", methods: { set: (entity, text) => void (entity.state = text) } };
  const vault = d.q.entities.define("vault", { ...definition, codec: encrypted({ keys }) });
  await vault.get("a").set("secret");
  const locked = await run(["entity", "get", "vault", "a"]);
  assert.deepEqual([locked.code, locked.stdout], [1, ""]);
  assert.match(locked.stderr, /encrypted with the key "k1": this command reads keys from/);

  for (const command of [
    "user add root:pw",
    "user grant-role root root",
    "user add ops:pw",
    "role add ops",
    "role grant-permission ops read entity/vault// --prefix",
    "user grant-role ops ops",
    "auth enable",
  ]) {
    const { code, stderr } = await run(command.split(" "));
    assert.equal(code, 0, stderr);
  }
  const asOps = (...words) =>
    run(["entity", ...words, "--user=ops:pw"], { QUORATE_ENCRYPTION_KEYS: JSON.stringify(keys) });
  assert.match((await asOps("list")).stdout, /^TYPE.*\nvault\t1\t-\t-\t-\n$/);
  const shown = await asOps("get", "vault", "a");
  assert.match(shown.stdout, /^state\t"secret"\n/);
  assert.match(shown.stderr, /leaves out the messages to vault, which your role may not read/);
  for (const refused of [await asOps("erase", "vault", "a"), await asOps("get", "wallet", "ada")]) {
    assert.deepEqual([refused.code === 0, refused.stdout], [false, ""]);
    assert.match(refused.stderr, /permission denied/);
  }
});
