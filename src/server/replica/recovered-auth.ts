/** The auth state recovered from a member's disk, used until its state machine has caught up. */
import { type Entry, EntryKind, type Position } from "../consensus/engine.ts";
import type { Auth, AuthRegistry } from "../state-machine/auth/auth.ts";
import { CommandKind, clusterCommand, kindOf } from "../state-machine/command.ts";
import { Keyspace } from "../state-machine/keyspace.ts";
import { decodeBatch } from "./batch.ts";

/**
 * Users and roles from the snapshot and from the log entries after it, whether or not those are known to be committed.
 * Without this, a member that starts while partitioned could serve unauthenticated clients, or users whose permissions
 * were revoked.
 */
export class RecoveredAuth {
  /** Null if the keyspace already includes every recovered auth change. */
  #auth: AuthRegistry | null = null;
  /** Log position of the last recovered auth change. */
  #lastChange: Position = { epoch: 0, index: 0 };

  constructor(snapshot: AuthRegistry, entries: readonly Entry[]) {
    const users = new Keyspace();
    for (const change of snapshot.changes()) users.apply(clusterCommand({ type: "auth", change }));
    // Rebuilding the snapshot's state takes fewer changes than the original history, so restore its revision. A lower
    // revision would make old JWTs valid again.
    (users.auth as Auth).revision = snapshot.revision;
    for (const entry of entries) {
      if (entry.kind !== EntryKind.command) continue;
      for (const command of decodeBatch(entry.data).commands) {
        if (kindOf(command) !== CommandKind.auth) continue;
        users.apply(command);
        this.#auth = users.auth;
        this.#lastChange = entry;
      }
    }
  }

  /** The recovered auth state, or null once the state machine has caught up. Read on every client request. */
  get auth(): AuthRegistry | null {
    return this.#auth;
  }

  /** Called with the position that the state machine has applied. */
  applied({ epoch, index }: Position): void {
    // Once an entry of a later epoch is applied, the recovered entries that are still unapplied will never be
    // committed.
    if (index >= this.#lastChange.index || epoch > this.#lastChange.epoch) this.#auth = null;
  }
}
