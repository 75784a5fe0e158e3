/** Lists prepared branches, and reports the conditions under which that list cannot be trusted. */
import { notOnPrimary, warnUnconfirmed } from "../missing-branches.ts";
import type { MariadbSession } from "./session.ts";
import { isMariadb } from "./variables.ts";
import { type RecoverRow, type Xid, xidOf, xidText } from "./xid.ts";

/** Lists a participant's prepared branches. */
export async function listPrepared(session: MariadbSession, name: string): Promise<readonly Xid[]> {
  const rows = (await session.rows("XA RECOVER")) as unknown as readonly RecoverRow[];
  return rows.flatMap((row) => xidOf(row) ?? []).filter(({ participant }) => participant === name);
}

/** @throws QuorateError `DATABASE_SETTINGS` if the server is read-only */
export async function checkPrimary(description: string, session: MariadbSession): Promise<void> {
  const [row] = await session.rows("SELECT @@global.read_only AS readOnly");
  if (row?.["readOnly"] !== "0" && row?.["readOnly"] !== "OFF") throw notOnPrimary(description);
}

/** Reports a branch that disappeared before its commit was acknowledged. The server keeps no outcome to look up. */
export function warnMissing(session: MariadbSession, xid: Xid): void {
  const isCrashSafe = xid.isPadded === true || isMariadb(session.variables);
  const crash = isCrashSafe ? "" : "a crash beside other XA transactions, ";
  warnUnconfirmed(
    xid.participant,
    xid.transaction,
    `Either XA COMMIT ${xidText(xid)} has already run, or the branch was lost in ${crash}a failover or a manual rollback`,
  );
}
