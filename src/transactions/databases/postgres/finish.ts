/** One attempt to commit or roll back a prepared branch. */

import type { OperationContext } from "../../../client/context/operation-context.ts";
import { warnOnce } from "../../../shared/arguments/warning.ts";
import type { TransactionName } from "../../participant.ts";
import { permissionDenied, refused } from "../errors.ts";
import { SqlState, sqlState } from "./driver.ts";
import { CancelledWait, readReplicated } from "./replication.ts";
import type { PostgresSession } from "./session.ts";
import { globalId, isPrepared } from "./statements.ts";

interface Request {
  readonly participant: string;
  readonly transaction: TransactionName;
  readonly command: "COMMIT" | "ROLLBACK";
  /** True if the branch is known to have voted yes. */
  readonly hasVoted: boolean;
}

/** After `done` and `missing`, the branch is gone from the synchronous standbys too. */
type Result = "done" | "missing" | "retry";

/** Runs COMMIT PREPARED or ROLLBACK PREPARED, and releases the session. */
export async function tryFinish(session: PostgresSession, request: Request, ctx: OperationContext): Promise<Result> {
  const { participant, transaction } = request;
  try {
    let result = await ctx.race(send(session, request));
    if (result === "missing" || (result === "done" && session.mayMissCancelledWait)) {
      // A branch is `done` only once, and none votes while the standby is down, so these waits cannot accumulate.
      const skipsQueue = result === "done" && request.hasVoted;
      const rows = await ctx.race(readReplicated(session, isPrepared(transaction, participant), ctx, { skipsQueue }));
      if (rows.length > 0) result = "retry";
    }
    session.release();
    return result;
  } catch (error) {
    const { isLost } = session;
    // A transaction may be open: the confirming one, or the pinning one if a pooler has reordered its ROLLBACK.
    session.destroy();
    if (ctx.reason !== null) throw ctx.reason;
    if (error instanceof CancelledWait) {
      warnOnce(
        `${ctx.what}: PostgreSQL's wait for a synchronous standby was cancelled, so the call is retried until a ` +
          "standby confirms it: check pg_stat_replication",
        "QUORATE_COMMIT_UNCONFIRMED",
        `the standby of ${participant}`,
      );
      return "retry";
    }
    if (isLost) return "retry";
    if (sqlState(error) !== SqlState.insufficientPrivilege) throw refused(ctx.what, error);
    throw permissionDenied(
      ctx.what,
      "only the user who prepared the transaction, or a superuser, can finish it",
      error,
    );
  }
}

async function send(session: PostgresSession, { participant, transaction, command }: Request): Promise<Result> {
  try {
    await session.query(`${command} PREPARED '${globalId(transaction, participant)}'`);
    return "done";
  } catch (error) {
    if (sqlState(error) === SqlState.undefinedObject) return "missing";
    // Another session is finishing the transaction.
    if (sqlState(error) === SqlState.notInPrerequisiteState) return "retry";
    throw error;
  }
}
