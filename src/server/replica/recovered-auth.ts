/** Who may do what as far as the disk of a member knows, before its state machine has caught up with it. */
import { type Entry, EntryKind, type Position } from "../consensus/engine.ts";
import type { Auth, AuthRegistry } from "../state-machine/auth/auth.ts";
import { CommandKind, clusterCommand, kindOf } from "../state-machine/command.ts";
import { Keyspace } from "../state-machine/keyspace.ts";
import { decodeBatch } from "./batch.ts";

/**
 * Users and roles of the snapshot, and of the entries behind it, whether these are known to be committed or not: who is cut
 * off when it starts would else serve everybody, or whose rights were taken away.
 */
export class RecoveredAuth {
  /** Null: the keyspace has all of it. */
  #auth: AuthRegistry | null = null;
  /** Of the last change. */
  #lastChange: Position = { epoch: 0, index: 0 };

  constructor(snapshot: AuthRegistry, entries: readonly Entry[]) {
    const users = new Keyspace();
    for (const change of snapshot.changes()) users.apply(clusterCommand({ type: "auth", change }));
    // The snapshot's changes are fewer than those that led to it. A lower revision would make old JWTs current again.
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

  /** Null once the state machine has caught up. Asked for with each call of a client. */
  get auth(): AuthRegistry | null {
    return this.#auth;
  }

  /** The state machine stands here. */
  applied({ epoch, index }: Position): void {
    // Behind an entry of a later leader comes nothing that was on this disk alone.
    if (index >= this.#lastChange.index || epoch > this.#lastChange.epoch) this.#auth = null;
  }
}
