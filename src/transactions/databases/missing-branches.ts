/**
 * Handles branches that a database does not list. A database forgets a branch when it commits, so a missing branch
 * normally means that an earlier call succeeded. But a server can also lose a branch, and a replica may not have it yet.
 */
import type { QuorateError } from "../../errors.ts";
import { warn } from "../../shared/arguments/warning.ts";
import type { TransactionName } from "../participant.ts";
import { settingsError } from "./errors.ts";

/** Bounds the entries of branches that other processes finish, which are never taken. */
const MAX_REMEMBERED = 10_000;

/** A value for each of the latest branches that this process has prepared, such as its ID on the server. */
export class PreparedBranches<Id> {
  readonly #ids = new Map<TransactionName, Id>();

  add(transaction: TransactionName, id: Id): void {
    this.#ids.set(transaction, id);
    const [oldest] = this.#ids.keys();
    if (oldest !== undefined && this.#ids.size > MAX_REMEMBERED) this.#ids.delete(oldest);
  }

  get(transaction: TransactionName): Id | undefined {
    return this.#ids.get(transaction);
  }

  delete(transaction: TransactionName): void {
    this.#ids.delete(transaction);
  }
}

export function warnUnconfirmed(participant: string, transaction: TransactionName, explanation: string): void {
  warn(
    `${participant}: the transaction ${transaction} is committed, but its prepared branch is missing from this ` +
      `database. ${explanation}: check for its writes there, and repeat them if they are lost`,
    "QUORATE_COMMIT_UNCONFIRMED",
  );
}

export function notOnPrimary(description: string): QuorateError {
  return settingsError(
    description,
    "the server is read-only, so a branch that it does not list may still be prepared: connect to the primary",
  );
}
