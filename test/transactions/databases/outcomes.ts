/** Runs SQL in a two-phase transaction, and says what the caller was told. */
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after } from "node:test";
import { type Participant, type Quorate, type QuorateError, start } from "../../../src/index.ts";
import { eventually } from "../../support/eventually.ts";

type Database = Participant<{ query(sql: string): Promise<unknown> }>;

const dataDir = await mkdtemp(join(tmpdir(), "quorate-databases-"));
export const q: Quorate = await start({ dataDir });
after(async () => {
  await q.close();
  await rm(dataDir, { recursive: true });
});

/** "committed", or the codes of the error and of its cause. */
export function outcomeOf(transaction: Promise<unknown>): Promise<string> {
  return transaction.then(
    () => "committed",
    ({ code, cause }: QuorateError) => `${code}/${(cause as Partial<QuorateError> | undefined)?.code ?? "-"}`,
  );
}

/** @param end `throw`: the work fails. `veto`: the other participant votes no once the database has prepared. */
export function run(
  database: Database,
  statements: readonly string[],
  end: "commit" | "throw" | "veto" = "commit",
  timeoutMs = 60_000,
): Promise<string> {
  const nothing = async (): Promise<void> => undefined;
  const other: Participant<object> = {
    name: "other",
    begin: async (name) => ({
      handle: {},
      commitAlone: nothing,
      rollback: nothing,
      prepare: async () => {
        if (end !== "veto") return "yes";
        await eventually("prepared", async () => assert.equal(await database.status(name, {}), "prepared"), {
          withinMs: timeoutMs,
        });
        throw new Error("no");
      },
    }),
    commit: nothing,
    abort: nothing,
    status: async () => "unknown",
    inDoubt: async () => [],
  };
  return outcomeOf(
    q.transaction(
      async (tx) => {
        tx.on(other);
        for (const sql of statements) await tx.on(database).query(sql);
        if (end === "throw") throw new Error("no");
      },
      { timeoutMs },
    ),
  );
}

/** For a wait that nothing else ends. The client's timeout and the server's may expire in either order. */
export async function assertTimesOut(database: Database, statements: readonly string[]): Promise<void> {
  assert.match(
    await run(database, statements, "commit", 500),
    /^TRANSACTION_ABORTED\/(?:TIMEOUT|CONFLICT|UNAVAILABLE)$/,
  );
}
