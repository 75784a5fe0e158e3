/** Tests the guarantees of `src/transactions/participant.ts` for every supported database, on a real server. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { after, afterEach, before, describe, test } from "node:test";
import { fileURLToPath } from "node:url";
import { QuorateError } from "../../../src/errors.ts";
import type { Branch } from "../../../src/transactions/participant.ts";
import { eventually } from "../../support/eventually.ts";
import { missing } from "../../support/programs.ts";
import { type AccountsDatabase, KINDS } from "./accounts.ts";
import type { BranchSettings } from "./branch-process.ts";
import { CuttingProxy } from "./cutting-proxy.ts";
import type { AnyParticipant, Statements } from "./participant-at.ts";

const branchScript = fileURLToPath(new URL("branch-process.ts", import.meta.url));
/** Options for a call that should succeed, even on a busy machine. */
const CALL = { timeoutMs: 30_000 };
const SUITE_MS = 600_000;

const hasCode = (code: string) => (error: unknown) => {
  assert.ok(error instanceof QuorateError, String(error));
  assert.equal(error.code, code, error.message);
  return true;
};

for (const kind of KINDS) {
  describe(`${kind.name} as a participant`, { skip: missing(kind.program), timeout: SUITE_MS }, () => {
    let database: AccountsDatabase;
    /** Two participants for the same database. `remote` stands in for another process. */
    let local: AnyParticipant;
    let remote: AnyParticipant;
    let nameCount = 0;
    const cleanups: (() => Promise<void>)[] = [];

    before(async () => {
      database = await kind.start();
      local = database.participant();
      remote = database.participant();
    });
    after(async () => {
      await Promise.all([local?.close(), remote?.close()]);
      await database?.stop();
    });
    afterEach(async () => {
      for (const close of cleanups.splice(0)) await close();
      for (const name of await remote.inDoubt(CALL)) await remote.abort(name, CALL);
      await database.query("UPDATE accounts SET balance = 100");
    });

    const name = (): string => `quorate-test-${++nameCount}`;
    const balance = async (id: number): Promise<number> => {
      const [row] = await database.query(`SELECT balance FROM accounts WHERE id = ${id}`);
      return (row as { readonly balance: number }).balance;
    };
    const add = (branch: Branch<Statements>, id: number, by: number) =>
      branch.handle.query(`UPDATE accounts SET balance = balance + ${by} WHERE id = ${id}`);

    async function prepared(participant: AnyParticipant, transaction = name()): Promise<string> {
      const branch = await participant.begin(transaction, CALL);
      await add(branch, 1, 7);
      assert.equal(await branch.prepare(CALL), "yes");
      return transaction;
    }

    /**
     * Spawns a process that makes a change in a branch and, if `prepare` is set, prepares it. Resolves once it has done
     * so.
     */
    async function spawnBranchProcess(settings: Pick<BranchSettings, "transaction" | "prepare">) {
      const all: BranchSettings = {
        kind: kind.name,
        name: "accounts",
        port: database.port,
        timeoutMs: 20_000,
        ...settings,
      };
      const child = spawn(process.execPath, [branchScript, JSON.stringify(all)], {
        stdio: ["ignore", "pipe", "inherit"],
      });
      cleanups.push(async () => {
        if (child.exitCode === null && child.signalCode === null) {
          child.kill("SIGKILL");
          await once(child, "exit");
        }
      });
      const [output] = (await once(child.stdout.setEncoding("utf8"), "data")) as [string];
      assert.equal(output.trim(), settings.prepare ? "yes" : "changed");
      return child;
    }

    test("a prepared branch is in doubt and invisible until it is committed, and commit is idempotent", async () => {
      const transaction = await prepared(local);
      assert.equal(await balance(1), 100);
      assert.equal(await local.status(transaction, CALL), "prepared");
      assert.deepEqual(await remote.inDoubt(CALL), [transaction]);
      await local.commit(transaction, CALL);
      assert.equal(await balance(1), 107);
      assert.equal(await local.status(transaction, CALL), "unknown");
      await local.commit(transaction, CALL);
      await remote.commit(transaction, CALL);
      assert.deepEqual(await remote.inDoubt(CALL), []);
      assert.equal(await balance(1), 107);
    });

    test("abort discards a prepared branch, is idempotent, and accepts an unknown branch", async () => {
      const transaction = await prepared(local);
      await local.abort(transaction, CALL);
      await local.abort(transaction, CALL);
      await remote.abort(name(), CALL);
      assert.deepEqual(await local.inDoubt(CALL), []);
      assert.equal(await balance(1), 100);
      // The abort has also released the row locks.
      await database.query("UPDATE accounts SET balance = 1 WHERE id = 1");
    });

    for (const decision of ["commit", "abort"] as const) {
      test(`another process can ${decision} a branch while the process that prepared it is still running`, async () => {
        const transaction = await prepared(local);
        await remote[decision](transaction, CALL);
        assert.equal(await balance(1), decision === "commit" ? 107 : 100);
        assert.deepEqual(await remote.inDoubt(CALL), []);
        await local[decision](transaction, CALL);
        // The session that prepared the branch must not return to the pool with stale state.
        await local.commit(await prepared(local), CALL);
      });

      test(`a prepared branch survives kill -9 of the server, and ${decision}() resolves it after the restart`, async () => {
        const transaction = await prepared(local);
        await database.kill();
        await assert.rejects(local.status(transaction, { timeoutMs: 2_000 }), QuorateError);
        await database.restart();
        await eventually(
          "the branch is in doubt",
          async () => assert.deepEqual(await local.inDoubt(CALL), [transaction]),
          {
            withinMs: 30_000,
          },
        );
        await local[decision](transaction, CALL);
        assert.equal(await balance(1), decision === "commit" ? 107 : 100);
        assert.deepEqual(await local.inDoubt(CALL), []);
      });
    }

    test("a prepared branch survives kill -9 of the client", async () => {
      const transaction = name();
      const child = await spawnBranchProcess({ transaction, prepare: true });
      child.kill("SIGKILL");
      await once(child, "exit");
      assert.deepEqual(await local.inDoubt(CALL), [transaction]);
      await local.commit(transaction, CALL);
      assert.equal(await balance(1), 107);
    });

    test("a frozen client does not prevent another process from committing its prepared branch", async () => {
      const transaction = name();
      const child = await spawnBranchProcess({ transaction, prepare: true });
      child.kill("SIGSTOP");
      await local.commit(transaction, CALL);
      assert.equal(await balance(1), 107);
    });

    test("the unprepared branch of a killed client is rolled back and its locks are released", async () => {
      const transaction = name();
      const child = await spawnBranchProcess({ transaction, prepare: false });
      child.kill("SIGKILL");
      await once(child, "exit");
      await local.abort(transaction, CALL);
      const branch = await local.begin(name(), CALL);
      await add(branch, 1, 1);
      await branch.commitAlone(CALL);
      assert.equal(await balance(1), 101);
    });

    test("kill -9 of the server discards an unprepared branch, and prepare() fails with UNAVAILABLE", async () => {
      const branch = await local.begin(name(), CALL);
      await add(branch, 1, 7);
      await database.kill();
      const preparing = branch.prepare({ timeoutMs: 20_000 });
      await Promise.all([assert.rejects(preparing, hasCode("UNAVAILABLE")), database.restart()]);
      await branch.rollback(CALL);
      assert.deepEqual(await remote.inDoubt(CALL), []);
      assert.equal(await balance(1), 100);
    });

    test("if the response to prepare is lost, the participant looks up the outcome and votes yes", async () => {
      const proxy = await CuttingProxy.open(database.port, kind.prepareStatement);
      const proxied = database.participant({ port: proxy.port });
      cleanups.push(
        () => proxied.close(),
        () => proxy.close(),
      );
      const transaction = await prepared(proxied);
      assert.deepEqual(await local.inDoubt(CALL), [transaction]);
      await proxied.commit(transaction, CALL);
      assert.equal(await balance(1), 107);
    });

    test("if the response to a one-phase commit is lost, the outcome is unknown", async () => {
      const proxy = await CuttingProxy.open(database.port, "COMMIT");
      const proxied = database.participant({ port: proxy.port });
      cleanups.push(
        () => proxied.close(),
        () => proxy.close(),
      );
      const branch = await proxied.begin(name(), CALL);
      await add(branch, 1, 7);
      await assert.rejects(branch.commitAlone(CALL), hasCode("OUTCOME_UNKNOWN"));
      await eventually("the branch is committed", async () => assert.equal(await balance(1), 107), {
        withinMs: 10_000,
      });
    });

    test("a branch without changes votes readOnly and is not left in doubt", async () => {
      const idle = await local.begin(name(), CALL);
      assert.equal(await idle.prepare(CALL), "readOnly");
      const reader = await local.begin(name(), CALL);
      const { rows } = await reader.handle.query("SELECT balance FROM accounts WHERE id = 2");
      assert.deepEqual(rows, [{ balance: 100 }]);
      assert.equal(await reader.prepare(CALL), "readOnly");
      assert.deepEqual(await local.inDoubt(CALL), []);
    });

    test("commitAlone() commits in one phase and closes the branch", async () => {
      const branch = await local.begin(name(), CALL);
      await add(branch, 2, 5);
      await branch.commitAlone(CALL);
      assert.equal(await balance(2), 105);
      await assert.rejects(branch.handle.query("SELECT 1"), hasCode("CLOSED"));
      await assert.rejects(branch.prepare(CALL), hasCode("CLOSED"));
      await branch.rollback(CALL);
    });

    test("a rollback discards the branch's changes, and the next branch starts clean", async () => {
      const branch = await local.begin(name(), CALL);
      await add(branch, 2, 5);
      await branch.rollback(CALL);
      await branch.rollback(CALL);
      assert.equal(await balance(2), 100);
      const next = await local.begin(name(), CALL);
      await add(next, 2, 1);
      await next.commitAlone(CALL);
      assert.equal(await balance(2), 101);
    });

    test("a rollback does not wait for a statement that is blocked on a lock", async () => {
      const holder = await prepared(local);
      const blocked = await local.begin(name(), CALL);
      await add(blocked, 2, 5);
      const waiting = assert.rejects(add(blocked, 1, 5));
      const rolledBack = blocked.rollback({ timeoutMs: 5_000 });
      await Promise.all([waiting, rolledBack]);
      // The rolled-back branch has released its own locks too.
      await eventually(
        "the row lock on account 2 is released",
        () => database.query("UPDATE accounts SET balance = 100 WHERE id = 2"),
        {
          withinMs: 5_000,
        },
      );
      await local.commit(holder, CALL);
      assert.equal(await balance(1), 107);
    });

    test("a blocked statement fails when the branch times out or its signal is aborted", async () => {
      const holder = await prepared(local);
      const late = await local.begin(name(), { timeoutMs: 500 });
      await assert.rejects(add(late, 1, 5), (error) => {
        assert.ok(error instanceof QuorateError && ["TIMEOUT", "CONFLICT"].includes(error.code), String(error));
        return true;
      });
      await late.rollback(CALL);
      const controller = new AbortController();
      const branch = await remote.begin(name(), CALL);
      const waiting = branch.handle.query("UPDATE accounts SET balance = 0 WHERE id = 1", [], {
        signal: controller.signal,
      });
      controller.abort(new Error("cancelled by the test"));
      await assert.rejects(waiting, hasCode("ABORTED"));
      await branch.rollback(CALL);
      await local.abort(holder, CALL);
    });

    test("a branch whose prepare() was cancelled can be aborted, even if the prepare completes later", async () => {
      const transaction = name();
      const branch = await local.begin(transaction, CALL);
      await add(branch, 1, 7);
      const controller = new AbortController();
      const preparing = branch.prepare({ ...CALL, signal: controller.signal });
      controller.abort(new Error("too late"));
      await assert.rejects(preparing, hasCode("ABORTED"));
      await branch.rollback(CALL);
      await local.abort(transaction, CALL);
      await eventually(
        "no prepared branch or lock remains",
        async () => {
          for (const left of await remote.inDoubt(CALL)) await remote.abort(left, CALL);
          await database.query("UPDATE accounts SET balance = 100 WHERE id = 1");
        },
        { withinMs: 20_000 },
      );
      assert.deepEqual(await remote.inDoubt(CALL), []);
    });

    test("a second branch with the same name cannot be prepared", async () => {
      const transaction = await prepared(local);
      const again = await local.begin(transaction, CALL);
      await add(again, 3, 7);
      await assert.rejects(again.prepare(CALL), hasCode("DATABASE_REFUSED"));
      await local.commit(transaction, CALL);
      assert.deepEqual([await balance(1), await balance(3)], [107, 100]);
    });

    test("two participants on one server can take part in the same transaction", async () => {
      const other = database.participant({ name: "others" });
      cleanups.push(() => other.close());
      const transaction = await prepared(local);
      const branch = await other.begin(transaction, CALL);
      await add(branch, 2, 7);
      assert.equal(await branch.prepare(CALL), "yes");
      await local.commit(transaction, CALL);
      assert.deepEqual([await local.inDoubt(CALL), await other.inDoubt(CALL)], [[], [transaction]]);
      await other.abort(transaction, CALL);
      assert.deepEqual([await balance(1), await balance(2)], [107, 100]);
    });

    test("a deadlock fails one branch with CONFLICT and lets the other commit", async () => {
      const [one, two] = [await local.begin(name(), CALL), await local.begin(name(), CALL)];
      await add(one, 1, 1);
      await add(two, 2, 1);
      const outcomes = await Promise.allSettled([add(one, 2, 1), add(two, 1, 1)]);
      const lost = outcomes.findIndex(({ status }) => status === "rejected");
      const outcome = outcomes[lost];
      assert.ok(outcome?.status === "rejected", "one branch should have been the deadlock victim");
      hasCode("CONFLICT")(outcome.reason);
      const [loser, winner] = lost === 0 ? [one, two] : [two, one];
      await assert.rejects(loser.prepare(CALL), hasCode("CONFLICT"));
      await winner.commitAlone(CALL);
      assert.deepEqual([await balance(1), await balance(2)], [101, 101]);
    });

    test("rejects invalid participant and transaction names", async () => {
      assert.throws(() => database.participant({ name: "a name" }), hasCode("INVALID_ARGUMENT"));
      for (const bad of ["", "A", "a'b", "a".repeat(61)]) {
        await assert.rejects(local.begin(bad, CALL), hasCode("INVALID_ARGUMENT"), bad);
        await assert.rejects(local.commit(bad, CALL), hasCode("INVALID_ARGUMENT"), bad);
      }
    });

    test("accepts names of the maximum length", async () => {
      const long = database.participant({ name: "n".repeat(kind.name === "PostgreSQL" ? 60 : 53) });
      cleanups.push(() => long.close());
      const transaction = "t".repeat(60);
      await prepared(long, transaction);
      assert.deepEqual(await long.inDoubt(CALL), [transaction]);
      await long.commit(transaction, CALL);
      assert.equal(await balance(1), 107);
    });

    test("a closed participant rejects calls, and its prepared branch can still be committed", async () => {
      const closed = database.participant();
      const transaction = await prepared(closed);
      await closed.close();
      await assert.rejects(closed.begin(name(), CALL), hasCode("CLOSED"));
      await local.commit(transaction, CALL);
      assert.equal(await balance(1), 107);
    });
  });
}
