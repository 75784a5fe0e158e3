/**
 * Decides when a session may finish a branch that another session, its owner, has prepared.
 *
 * Both servers give up a branch in two steps: first its XID, then its InnoDB transaction. Between them, XA COMMIT and
 * XA ROLLBACK from another session succeed without any effect, and remove the branch from XA RECOVER. The statement
 * therefore must not be tried to find out whether the owner has let go.
 *
 * - By default, MySQL takes both steps within XA PREPARE, so it is enough that the owner is not running a statement.
 * - Otherwise they are part of closing the session. Only the PROCESS privilege shows the second step, so the branch is
 *   left alone for `CLOSE_MARGIN_MS` after the last sign of its owner.
 *
 * docs/internals/database-sessions.md has the order of events in each server.
 */

import type { Clock } from "../../../environment.ts";
import { realmOf } from "../../names.ts";
import { ownerLock } from "./owner-lock.ts";
import type { MariadbSession } from "./session.ts";
import { detachesOnPrepare } from "./variables.ts";
import { type Xid, xidText } from "./xid.ts";

const CLOSE_MARGIN_MS = 1_000;
/** An owner that has been idle for this long, in seconds, probably belongs to a paused or disconnected process. */
const STALLED_SECONDS = 2;
const BRANCHES_PER_QUERY = 200;

export type Ownership =
  | { readonly is: "released" }
  /** The owner is gone, but the margin has not passed. */
  | { readonly is: "closing"; readonly remainingMs: number }
  /** `idle` lists the branches whose owners to kill if this one keeps its branch. It is empty if the owner is active. */
  | { readonly is: "held"; readonly idle: readonly Xid[] };

interface Owner {
  readonly xid: Xid;
  readonly isPresent: boolean;
  /** Null if the owner is running a statement, is closing, or is hidden from this user. */
  readonly idleSeconds: number | null;
}

/** Tracks the owners of one participant's prepared branches. Its keys are XIDs as text. */
export class BranchOwners {
  readonly #clock: Clock;
  /** When each owner was first seen to be gone. It outlasts a call, so that a retry continues the wait. */
  readonly #goneSince = new Map<string, number>();
  /** The branches that the server has refused to finish although they seemed to be released. */
  readonly #refused = new Set<string>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * @param prepared all of the participant's branches, as just listed. Their owners are checked too, so that their
   * margins pass concurrently.
   */
  async check(session: MariadbSession, xid: Xid, prepared: readonly Xid[]): Promise<Ownership> {
    const key = xidText(xid);
    const others = new Map(prepared.map((other) => [xidText(other), other]));
    for (const known of [this.#goneSince, this.#refused]) {
      for (const old of known.keys()) if (!others.has(old)) known.delete(old);
    }
    if (detachesOnPrepare(session.variables) && !this.#refused.has(key)) {
      return (await session.rows(ownerLock(xid).isActive)).length > 0 ? { is: "held", idle: [] } : { is: "released" };
    }
    for (const known of [key, ...this.#goneSince.keys()]) others.delete(known);
    const owners = await readOwners(session, [xid, ...others.values()]);
    const now = this.#clock.now();
    for (const owner of owners) {
      const text = xidText(owner.xid);
      if (owner.isPresent) this.#goneSince.delete(text);
      else if (!this.#goneSince.has(text)) this.#goneSince.set(text, now);
    }
    const goneSince = this.#goneSince.get(key);
    if (goneSince === undefined) return { is: "held", idle: idleWith(xid, owners) };
    const remainingMs = goneSince + CLOSE_MARGIN_MS - now;
    return remainingMs > 0 ? { is: "closing", remainingMs } : { is: "released" };
  }

  /** Starts the wait again. Another session is finishing the branch, or `check` has missed its owner. */
  onRefused(xid: Xid): void {
    this.#goneSince.delete(xidText(xid));
    this.#refused.add(xidText(xid));
  }
}

async function readOwners(session: MariadbSession, xids: readonly Xid[]): Promise<readonly Owner[]> {
  const owners: Owner[] = [];
  for (let start = 0; start < xids.length; start += BRANCHES_PER_QUERY) {
    const batch = xids.slice(start, start + BRANCHES_PER_QUERY);
    const columns = batch.map((xid, at) => `${ownerLock(xid).holder} AS holder${at}`);
    const [holders] = await session.rows(`SELECT ${columns.join(", ")}`);
    // MariaDB frees a session's locks before its prepared statements, and lists it as "Killed" until those are freed
    // too. The ID in the XID may be another session's, so it can only prolong the wait, and only while that one closes.
    const ids = batch.map((xid, at) => Number(holders?.[`holder${at}`] ?? xid.thread));
    const sessions = await session.rows(
      `SELECT id AS id, command AS command, time AS seconds FROM information_schema.processlist WHERE id IN (${ids.join()})`,
    );
    for (const [at, xid] of batch.entries()) {
      const hasLock = holders?.[`holder${at}`] !== null;
      const { command, seconds } = sessions.find(({ id }) => Number(id) === ids[at]) ?? {};
      owners.push({
        xid,
        // MariaDB shows "Busy" when it cannot read a session's state.
        isPresent: hasLock || command === "Killed" || command === "Busy",
        idleSeconds: hasLock && command === "Sleep" ? Number(seconds) : null,
      });
    }
  }
  return owners;
}

/**
 * Returns `xid` if its owner is idle. If that owner has stalled, adds the cluster's branches whose owners have been idle
 * for as long, because a paused process leaves many, and each kill is followed by the margin. They stay prepared.
 */
function idleWith(xid: Xid, owners: readonly Owner[]): readonly Xid[] {
  const seconds = owners.find((owner) => owner.xid === xid)?.idleSeconds ?? null;
  if (seconds === null) return [];
  if (seconds < STALLED_SECONDS) return [xid];
  // The server reports whole seconds.
  const stalled = owners.filter(({ idleSeconds }) => idleSeconds !== null && idleSeconds >= seconds - 1);
  return stalled.map((owner) => owner.xid).filter((other) => realmOf(other.transaction) === realmOf(xid.transaction));
}
