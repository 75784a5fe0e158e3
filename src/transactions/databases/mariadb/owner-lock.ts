/**
 * Identifies the session that owns a branch, so that another session can kill it.
 *
 * A connection ID is not sufficient, because IDs are reused after a restart or failover, and a proxy reports its own
 * IDs. The owner therefore holds a user-level lock named after the branch, and the server looks up the lock's holder in
 * the KILL statement itself.
 */

import { createHash } from "node:crypto";
import { type Xid, xidText } from "./xid.ts";

export interface OwnerLock {
  readonly acquire: string;
  /**
   * The statement that releases the owner's lock. It returns `reusable` = 1 unless a concurrent KILL may already have
   * selected this session.
   */
  readonly release: string;
  /** A query that returns a row if the owner is connected. */
  readonly isHeld: string;
  /** An expression for the server's ID of the owner's session, which is NULL if there is no owner. */
  readonly holder: string;
  /** A query that returns a row if the owner is running a statement. */
  readonly isActive: string;
  /**
   * The statement that kills the owner's session. It fails with "unknown thread" if there is no owner. Run `afterKill`
   * afterwards.
   */
  readonly kill: string;
  readonly afterKill: string;
}

export function ownerLock(xid: Xid): OwnerLock {
  // MySQL allows 64 characters in a lock name.
  const digest = createHash("sha256").update(xidText(xid)).digest("hex").slice(0, 40);
  const [owner, killer] = [`'quorate:owner:${digest}'`, `'quorate:killer:${digest}'`];
  return {
    acquire: `SELECT GET_LOCK(${owner}, 0)`,
    release: `SELECT RELEASE_LOCK(${owner}) AS released, IS_FREE_LOCK(${killer}) AS reusable`,
    isHeld: `SELECT 1 FROM DUAL WHERE IS_USED_LOCK(${owner}) IS NOT NULL`,
    holder: `IS_USED_LOCK(${owner})`,
    isActive: `SELECT 1 FROM information_schema.processlist WHERE id = IS_USED_LOCK(${owner}) AND command <> 'Sleep'`,
    // Holding the `killer` lock prevents an owner that finishes concurrently from returning its connection to the pool.
    kill: `KILL CONNECTION IF(GET_LOCK(${killer}, 0), COALESCE(IS_USED_LOCK(${owner}), 0), 0)`,
    afterKill: `DO RELEASE_LOCK(${killer})`,
  };
}
