/** Lists prepared branches, and reports the conditions under which that list cannot be trusted. */
import { warnOnce } from "../../../../shared/arguments/warning.ts";
import { notOnPrimary, warnUnconfirmed } from "../missing-branches.ts";
import type { MariadbSession } from "./session.ts";
import { isMariadb } from "./variables.ts";
import { hasOtherFormat, type RecoverRow, type Xid, xidOf, xidText } from "./xid.ts";

/** Lists a participant's prepared branches. Warns if other XIDs on the server put them at risk. */
export async function listPrepared(session: MariadbSession, name: string, padsXids: boolean): Promise<readonly Xid[]> {
  const rows = (await session.rows("XA RECOVER")) as unknown as readonly RecoverRow[];
  const other = padsXids || isMariadb(session.variables) ? undefined : rows.find(hasOtherFormat);
  if (other !== undefined) {
    warnOnce(
      `${name}: this MySQL server has XA transactions with the format ID ${other.formatID}, of another application or ` +
        "an earlier Quorate version. A crash of MySQL can then lose prepared branches: once every process runs " +
        "Quorate 0.4 or later, pass { padXids: true } to mysql()",
      "QUORATE_FOREIGN_XA",
      `foreign XA: ${name}`,
    );
  }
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
  const crash = isCrashSafe ? "" : "a crash beside other XA transactions (see the option padXids), ";
  warnUnconfirmed(
    xid.participant,
    xid.transaction,
    `Either XA COMMIT ${xidText(xid)} has already run, or the branch was lost in ${crash}a failover or a manual rollback`,
  );
}
