/** Helpers that run SQL in a two-phase transaction and return the outcome that the caller sees. */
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

/** Returns "committed", or the codes of the error and of its cause as `code/causeCode`. */
export function outcomeOf(transaction: Promise<unknown>): Promise<string> {
  return transaction.then(
    () => "committed",
    ({ code, cause }: QuorateError) => `${code}/${(cause as Partial<QuorateError> | undefined)?.code ?? "-"}`,
  );
}

/**
 * Runs `statements` in a transaction with a second, stub participant, and returns the outcome.
 *
 * @param end How the transaction ends. With `throw`, its callback throws. With `veto`, the stub votes no once the
 * database has prepared.
 */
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
        await eventually(
          "the database has prepared its branch",
          async () => assert.equal(await database.status(name, {}), "prepared"),
          {
            withinMs: timeoutMs,
          },
        );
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

/**
 * Asserts that a transaction whose statements block indefinitely is aborted. Either the client's timeout or the
 * server's may expire first.
 */
export async function assertTimesOut(database: Database, statements: readonly string[]): Promise<void> {
  assert.match(
    await run(database, statements, "commit", 500),
    /^TRANSACTION_ABORTED\/(?:TIMEOUT|CONFLICT|UNAVAILABLE)$/,
  );
}
