/** Transfers from the store to a database, whose preparing sessions end at about the time of the commit or rollback. */
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { mariadb, start } from "../../../src/index.ts";
import { SeededRandom } from "../../../src/server/consensus/random.ts";
import { eventually } from "../../support/eventually.ts";
import { FaultProxy } from "../../support/fault-proxy.ts";
import { MariadbServer, type MariadbServerOptions } from "../../support/mariadb-server.ts";
import { freePort } from "../../support/ports.ts";

const CALL = { timeoutMs: 600_000 };
const SHOP = { user: "shop", connectTimeout: CALL.timeoutMs };
const FAULTS = ["close", "kill", "disconnect", "freeze"] as const;
const CONCURRENCY = 12;
/** A session with prepared statements takes longer to close. */
const STATEMENTS = 1_000;
const OPENING_BALANCE = 100;

export async function assertTransfersKeepTotal(label: string, count: number, options: MariadbServerOptions = {}) {
  await using cleanup = new AsyncDisposableStack();
  const flags = ["--max-prepared-stmt-count=1000000", "--connect-timeout=600", ...(options.flags ?? [])];
  const server = cleanup.adopt(await MariadbServer.start({ ...options, flags }), (one) => one.stop());
  const admin = cleanup.adopt(server.pool({ multipleStatements: true, connectTimeout: CALL.timeoutMs }), (one) =>
    one.end(),
  );
  const ids = Array.from({ length: count }, (_, id) => id);
  const prepares = Array.from({ length: STATEMENTS }, (_, n) => `prepare s${n} from 'select id + ${n} from other';`);
  // The user lacks the PROCESS privilege.
  await admin.query(`create table accounts (id int primary key, balance int); create table other (id int);
    insert into accounts values ${ids.map((id) => `(${id}, 0)`).join()};
    create procedure warm_up() begin ${prepares.join(" ")} end;
    create user shop@'127.0.0.1'; grant all on bank.* to shop@'127.0.0.1'`);
  if (options.kind?.name === "MySQL") await admin.query("grant xa_recover_admin on *.* to shop@'127.0.0.1'");

  const survivor = cleanup.use(mariadb(label, { ...server.address, ...SHOP }));
  const dataDir = cleanup.adopt(await mkdtemp(join(tmpdir(), "quorate-closing-")), (one) =>
    rm(one, { recursive: true }),
  );
  const q = cleanup.use(await start({ dataDir, ...CALL, sessionTtlMs: CALL.timeoutMs }));
  const instances = new Map();
  const finish = (action: "commit" | "abort") => (name, call) =>
    instances.get(name)?.finish(action, call) ?? survivor[action](name, call);
  const database = {
    name: label,
    records: survivor.records,
    begin: (name, call) => instances.get(name).begin(call),
    commit: finish("commit"),
    abort: finish("abort"),
    status: (name, call) => survivor.status(name, call),
    inDoubt: (call) => survivor.inDoubt(call),
  };

  async function transfer(id: number, proxyPort: number): Promise<number> {
    const random = new SeededRandom(id);
    const [fault, leadMs] = [FAULTS[id % FAULTS.length], random.below(80) - 60];
    const [isRefused, isSticky] = [random.bernoulli(0.25), random.bernoulli(0.15) && fault !== "freeze"];
    const protocol = random.bernoulli(0.5) ? "2pc" : "3pc";
    const amount = 1 + random.below(OPENING_BALANCE);
    await using own = new AsyncDisposableStack();
    const proxy = own.use(await FaultProxy.start(server.port, proxyPort));
    const pool = server.pool({ ...SHOP, port: proxy.port, connectionLimit: 1 });
    own.defer(async () => {
      proxy.disconnect();
      await pool.end().catch(() => undefined);
    });
    const instance = mariadb(label, pool);
    own.defer(() => void instance.close().catch(() => undefined));
    await pool.query("call warm_up()");
    const [[{ session }]] = await pool.query("select connection_id() as session");
    const inject = {
      close: () => instance.close(),
      // The survivor may have killed the session first.
      kill: () => admin.query(`kill ${session}`).catch((error) => assert.equal(error.code, "ER_NO_SUCH_THREAD")),
      disconnect: () => proxy.disconnect(),
      freeze: () => proxy.freeze(),
    }[fault];
    const finished = Promise.withResolvers<"commit" | "abort">();
    let injected: Promise<unknown> | undefined;

    const outcome = q.transaction(
      async (tx) => {
        instances.set(tx.name, {
          async begin(call) {
            const branch = await instance.begin(tx.name, call);
            const prepare = branch.prepare.bind(branch);
            branch.prepare = async () => {
              const vote = await prepare(CALL);
              if (isRefused) throw new Error("the vote was lost");
              return vote;
            };
            return branch;
          },
          async finish(action, call) {
            const first = isSticky && injected === undefined ? instance : survivor;
            injected ??= sleep(Math.max(0, -leadMs)).then(inject);
            await sleep(Math.max(0, leadMs));
            await first[action](tx.name, call).catch(() => survivor[action](tx.name, call));
            finished.resolve(action);
          },
        });
        await tx.on(q.kv).put(`${label}/${id}`, String(OPENING_BALANCE - amount));
        await tx.on(database).query("update accounts set balance = balance + ? where id = ?", [amount, id]);
      },
      { ...CALL, protocol },
    );
    const reported = await outcome.then(
      () => "committed",
      (error) => {
        // On a slow machine, a three-phase coordinator leaves the decision to recovery.
        if (error.code === "OUTCOME_UNKNOWN" || (isRefused && error.code === "TRANSACTION_ABORTED")) return error.code;
        throw error;
      },
    );
    const applied = await finished.promise;
    if (reported !== "OUTCOME_UNKNOWN") assert.equal(applied, isRefused ? "abort" : "commit");
    await injected;
    return applied === "commit" ? amount : 0;
  }

  const expected: number[] = [];
  const remaining = ids.values();
  const worker = async () => {
    const proxyPort = await freePort();
    for (const id of remaining) expected[id] = await transfer(id, proxyPort);
  };
  const workers = await Promise.allSettled(Array.from({ length: CONCURRENCY }, worker));
  for (const ended of workers) if (ended.status === "rejected") throw ended.reason;

  assert.deepEqual(await survivor.inDoubt(CALL), []);
  // A branch that the server has lost still locks its row, which this query then skips.
  const [rows] = await admin.query("select id, balance from accounts for update skip locked");
  const balances = new Map(rows.map(({ id, balance }) => [id, balance]));
  const wrong = ids.filter((id) => balances.get(id) !== expected[id]);
  assert.deepEqual(wrong, [], `${wrong.length} of ${count} accounts are wrong or locked`);
  await eventually(
    "the total is unchanged",
    async () => {
      const debited = await Promise.all(ids.map((id) => q.kv.get(`${label}/${id}`)));
      const total = ids.reduce((sum, id) => sum + balances.get(id) + Number(debited[id]?.value ?? OPENING_BALANCE), 0);
      assert.equal(total, count * OPENING_BALANCE);
    },
    { withinMs: CALL.timeoutMs },
  );
}
