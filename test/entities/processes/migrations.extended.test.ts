/** Takes entities with pending alarms and messages through a backup and restore, and through `quorate move`. */
import assert from "node:assert/strict";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { start } from "../../../src/index.ts";
import { temporaryDirectory } from "../../../src/server/member/testing/users.ts";
import { quorate } from "../../cli/command.ts";
import { ClusterUnderTest } from "../../support/cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { APP_ROLE } from "../../support/postgres-server.ts";
import { missingPostgres, startPostgres } from "../../support/postgres-service.ts";
import { defineAccounts, START_CENTS } from "./accounts.ts";
import { connectTo } from "./connect.ts";

const MESSAGES = Array.from({ length: 12 }, (_, n) => `message ${n}`);
/** `entity/` is not reserved. */
const OWN_KEYS = ["entity/1", "entity/user//state/1"];

async function run(...args: string[]): Promise<void> {
  const { code, stderr } = await quorate([...args, "--command-timeout=60s"]);
  assert.equal(code, 0, stderr);
}

/** No worker runs, so the alarm and the messages stay pending. */
async function fill(q, accounts): Promise<void> {
  for (const id of MESSAGES) await accounts.get("a", { callId: id }).pay(id, "b");
  await accounts.get("c").payLater("alarm", "d", 500);
  for (const key of OWN_KEYS) await q.kv.put(key, "own");
}

async function verify(q, accounts): Promise<void> {
  await accounts.get("a", { callId: MESSAGES[0] }).pay(MESSAGES[0], "b");
  await accounts.get("a", { callId: "new" }).pay("new", "b");
  const all = [...MESSAGES, "new"];
  assert.deepEqual(await accounts.read("a"), { cents: START_CENTS - all.length, debits: all, credits: [] });
  await using _ = accounts.start();
  const arrive = async (): Promise<void> =>
    assert.deepEqual([(await accounts.read("b"))?.credits, (await accounts.read("d"))?.credits], [all, ["alarm"]]);
  await eventually("the alarm and the messages run", arrive, { withinMs: 20_000 });
  for (const key of OWN_KEYS) assert.equal((await q.kv.get(key))?.value, "own");
}

test("a restore brings back states, call IDs, alarms and messages, also for a client that has cached later ones", async (t) => {
  const cluster = await ClusterUnderTest.start({ size: 1, target: "quorate" });
  t.after(() => cluster.stop());
  const [member, file] = [cluster.member(0), join(temporaryDirectory(t), "backup.jsonl")];
  await using q = await connectTo({ url: member.endpoint });
  const accounts = defineAccounts(q);
  await fill(q, accounts);
  await run("backup", file, `--endpoints=${member.endpoint}`);
  await accounts.get("a", { callId: "new" }).pay("new", "b");
  await accounts.get("a").pay("lost", "b");

  await member.end("SIGKILL");
  await rm(member.settings.dataDir, { recursive: true });
  member.start();
  await cluster.ready();
  await run("restore", file, `--endpoints=${member.endpoint}`);
  await verify(q, accounts);
});

test("a move to PostgreSQL and back keeps them", { skip: missingPostgres("postgres") }, async (t) => {
  const service = await startPostgres("postgres");
  t.after(() => service.stop());
  const { url } = service.address(service.port);
  const folder = temporaryDirectory(t);
  const [first, second] = [join(folder, "first"), join(folder, "second")];
  {
    await using q = await start({ dataDir: first });
    await fill(q, defineAccounts(q));
  }
  await run("move", `--from=${first}`, `--to=${url}`);
  {
    await using q = await connectTo({ url });
    await defineAccounts(q).get("a", { callId: "new" }).pay("new", "b");
  }
  // Only the owner of the tables can seal them.
  await run("move", `--from=${url.replace(APP_ROLE, "quorate")}`, `--to=${second}`);
  await using q = await start({ dataDir: second });
  await verify(q, defineAccounts(q));
});
