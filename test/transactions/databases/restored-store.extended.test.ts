/** The commands restore a store whose original has branches prepared in real databases. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { connect as connectPostgres } from "../../../src/backends/postgres/index.ts";
import { prefixRange, rangeRequest } from "../../../src/client/kv/requests.ts";
import { connect } from "../../../src/index.ts";
import { readDataDirectory } from "../../../src/server/member/read-data-directory.ts";
import { nodeEnvironment } from "../../../src/shared/node/environment.ts";
import { MemoryDatabase, MemoryParticipant } from "../../../src/transactions/testing/memory-participant.ts";
import { quorate } from "../../cli/command.ts";
import { ClusterUnderTest } from "../../support/cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { KINDS } from "../participants/accounts.ts";

const CALL = { timeoutMs: 300_000 };
const CLIENT = { ...CALL, sessionTtlMs: 600_000 };
const DATABASES = KINDS.filter(({ name }) => name !== "MySQL");
const skip = DATABASES.map(({ program }) => missing(program)).find(Boolean) ?? false;

async function run(endpoint, ...args) {
  const env = {
    QUORATE_DIAL_TIMEOUT: "60s",
    QUORATE_COMMAND_TIMEOUT: "60s",
    ...(endpoint && { QUORATE_ENDPOINTS: endpoint }),
  };
  const { code, stdout, stderr } = await quorate(args, { env });
  assert.equal(code, 0, stderr);
  return stdout;
}

test("restored stores leave undecided branches alone, until an operator decides", {
  skip,
  timeout: 900_000,
}, async (t) => {
  t.mock.method(process, "emitWarning", () => undefined);
  await using cleanup = new AsyncDisposableStack();
  const dir = cleanup.adopt(mkdtempSync(join(tmpdir(), "quorate-restored-")), (path) =>
    rmSync(path, { recursive: true }),
  );
  const started = async (starting) => cleanup.adopt(await starting, (server) => server.stop());
  const databases = [await started(DATABASES[0].start()), await started(DATABASES[1].start())];
  const participants = () => databases.map((database, at) => cleanup.use(database.participant({ name: `db${at}` })));
  const [original, target] = [
    await started(ClusterUnderTest.start({ size: 1 })),
    await started(ClusterUnderTest.start({ size: 1 })),
  ];
  const { connectionString } = await started(PostgresServer.start());

  const own = participants();
  const q = cleanup.use(await connect(original.endpoints, CLIENT));
  const slow = new MemoryParticipant(new MemoryDatabase("slow"), q.store.clock);
  const [begin, vote] = [slow.begin.bind(slow), Promise.withResolvers()];
  slow.begin = async (...request) => ({ ...(await begin(...request)), prepare: () => vote.promise });
  const transfer = q.transaction(async (tx) => {
    for (const database of own) await tx.on(database).query("UPDATE accounts SET balance = 7 WHERE id = 1");
    await tx.on(slow).get("a");
    await tx.on(q.kv).put("order", "placed");
  }, CALL);
  const inDoubt = async () => (await Promise.all(own.map((database) => database.inDoubt(CALL)))).flat();
  const votes = async () => (await q.transactions.list())[0]?.votes;
  await eventually(
    "the votes are stored",
    async () => assert.deepEqual(await votes(), { db0: "yes", db1: "yes", slow: "none", kv: "yes" }),
    { withinMs: 120_000 },
  );
  const [name] = await inDoubt();
  const [backup, snapshot] = [join(dir, "backup.jsonl"), join(dir, "snapshot")];
  await run(original.endpoints[0], "backup", backup);
  await run(original.endpoints[0], "snapshot", "save", snapshot);

  await run(null, "snapshot", "restore", snapshot, "--data-dir", join(dir, "member"));
  const { keyspace } = await readDataDirectory(nodeEnvironment(), join(dir, "member"));
  const count = (prefix) => keyspace.range({ ...rangeRequest(prefix), ...prefixRange(prefix) }).count;
  assert.deepEqual(["txn/realm", "txn/slot/", "txn/restored/"].map(count), [0, 0, 2]);

  let copy;
  for (const endpoint of [connectionString, target.endpoints[0]]) {
    await run(endpoint, "restore", backup);
    copy = cleanup.use(await (endpoint === connectionString ? connectPostgres : connect)(endpoint, CLIENT));
    assert.deepEqual((await copy.transactions.use(...participants()).recover(CALL)).errors, []);
    assert.deepEqual(await inDoubt(), [name, name]);
    assert.match(
      await run(endpoint, "txn", "list"),
      new RegExp(`^${name}\tprepared\t.*kv,db0,db1.*txn resolve ${name} `),
    );
  }

  await run(target.endpoints[0], "txn", "resolve", name, "--commit", "--without", "slow");
  await eventually(
    "the branches have committed",
    () => copy.transactions.recover(CALL).then(async () => assert.deepEqual(await inDoubt(), [])),
    { withinMs: 120_000 },
  );
  for (const database of databases)
    assert.deepEqual({ ...(await database.query("SELECT balance FROM accounts WHERE id = 1"))[0] }, { balance: 7 });
  assert.deepEqual([(await copy.kv.get("order"))?.value, await copy.transactions.list()], ["placed", []]);
  vote.resolve("readOnly");
  await transfer;
});
