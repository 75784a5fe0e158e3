/** Finds the rows of PostgreSQL's inbox that cannot become tasks or messages. Rows that wait for a limit are only notes. */

import type { WaitingRows } from "../../../client/connection/store.ts";
import { hasCode } from "../../../client/context/operation-context.ts";
import type { Operator } from "../operator.ts";
import { amount, causeOf, type Finding, GRACE_MS, type Remark, type Result } from "./result.ts";

export async function checkInbox({ q, call }: Operator): Promise<Result> {
  const findings: Finding[] = [];
  const notes: Remark[] = [];
  for (const rows of (await q.store.databaseServer?.waitingRows?.(call)) ?? []) {
    const { kind, name, cause, count, isLowerBound, id, table, problem } = rows;
    const remark = {
      subject: `${kind === "task" ? "Task type" : "Queue"} ${name}`,
      kind: "inbox",
      count,
      ...(kind === "task" && { params: { type: name } }),
    } as const;
    const where = `in ${table}, such as row ${id}`;
    const isFull = cause === "type" && (await hasWorker(name, { q, call }));
    if (cause === "key" || isFull) {
      const limit = problem ?? "the type has reached its maxLength";
      notes.push({ ...remark, problem: `has ${amount(count, "waiting row", isLowerBound)} ${where}`, cause: limit });
    } else {
      const undeliverable = amount(count, "undeliverable row", isLowerBound);
      findings.push({ ...remark, problem: `has ${undeliverable} ${where}`, ...adviceFor(rows) });
    }
  }
  return { findings, notes, unknown: null };
}

/** The name is as the application's SQL has written it, so it may be invalid. */
async function hasWorker(name: string, { q, call }: Operator): Promise<boolean> {
  try {
    return (await q.tasks.type(name).workers(call)).length > 0;
  } catch (error) {
    if (hasCode(error, "INVALID_ARGUMENT")) return false;
    throw error;
  }
}

function adviceFor({ cause, problem }: WaitingRows): Pick<Finding, "cause" | "remedy" | "graceMs"> {
  if (cause === "invalid")
    return { cause: causeOf(problem), remedy: "Correct or delete the rows that have a value in the column problem." };
  if (cause === "version") return { cause: "a later release has written them", remedy: "Upgrade Quorate." };
  return {
    cause: "the type has no worker, and no client has taken them for a minute",
    remedy: "Check the type's name, and start a worker.",
    graceMs: GRACE_MS,
  };
}
