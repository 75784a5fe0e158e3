/** The client for a service's three-phase commit records. `record-routes.ts` is the service's side. */

import type { CallOptions } from "../../client/connection/store.ts";
import { hasCode } from "../../client/context/operation-context.ts";
import { invalidArgument } from "../../shared/arguments/check.ts";
import { describe } from "../../shared/arguments/describe.ts";
import type { TransactionName, TransactionRecords } from "../participant.ts";
import { inBatches } from "../record-batches.ts";
import { badResponse } from "./errors.ts";
import { isTransactionName, type RecordOperation } from "./wire.ts";

type Body = Readonly<Record<string, unknown>>;

/**
 * Sends a signed request, with retries.
 * @throws QuorateError `NOT_FOUND` if the service keeps no records
 */
type Send = (operation: RecordOperation, body: Body, call: CallOptions) => Promise<Body>;

export class HttpRecords implements TransactionRecords {
  readonly #name: string;
  readonly #send: Send;
  #isReady = false;

  constructor(name: string, send: Send) {
    this.#name = name;
    this.#send = send;
  }

  async ready(call: CallOptions): Promise<void> {
    if (this.#isReady) return;
    const { ready } = await this.#request("ready", {}, call);
    if (ready !== true) throw this.#unsupported();
    this.#isReady = true;
  }

  async read(transaction: TransactionName, call: CallOptions): Promise<string | null> {
    const { record } = await this.#request("read", { transaction }, call);
    if (record === null || typeof record === "string") return record;
    throw badResponse(this.#name, `the invalid record ${describe(record)}`);
  }

  async replace(
    transaction: TransactionName,
    expected: string | null,
    next: string,
    call: CallOptions,
  ): Promise<boolean> {
    const { replaced } = await this.#request("replace", { transaction, expected, next }, call);
    if (typeof replaced === "boolean") return replaced;
    throw badResponse(this.#name, `the invalid compare-and-set result ${describe(replaced)}`);
  }

  async delete(transactions: readonly TransactionName[], call: CallOptions): Promise<void> {
    for (const batch of inBatches(transactions)) await this.#request("delete", { transactions: batch }, call);
  }

  async list(call: CallOptions): Promise<ReadonlyMap<TransactionName, string>> {
    const all = new Map<TransactionName, string>();
    for (let after = ""; ;) {
      const { records, more } = await this.#send("list", { after }, call).catch((error: unknown) => {
        // Recovery also lists the records of services that support only two-phase commit. Treat their `NOT_FOUND` as an
        // empty list.
        if (after === "" && hasCode(error, "NOT_FOUND")) return { records: [], more: false };
        throw error;
      });
      if (!Array.isArray(records) || !records.every(isEntry)) {
        throw badResponse(this.#name, `the invalid record list ${describe(records)}`);
      }
      for (const [transaction, record] of records) all.set(transaction, record);
      if (more !== true) return all;
      const last = records.at(-1)?.[0] ?? "";
      if (last <= after) throw badResponse(this.#name, `a record list that does not continue after ${describe(after)}`);
      after = last;
    }
  }

  async #request(operation: RecordOperation, body: Body, call: CallOptions): Promise<Body> {
    try {
      return await this.#send(operation, body, call);
    } catch (error) {
      // Check `ready` again next time, because the service may have been replaced by one that stores no records.
      if (call.signal?.aborted !== true) this.#isReady = false;
      throw hasCode(error, "NOT_FOUND") ? this.#unsupported() : error;
    }
  }

  #unsupported(): Error {
    return invalidArgument(
      `the service ${this.#name} cannot store three-phase commit records: upgrade it to serve the /records routes and ` +
        'give its participant durable records, or use protocol "2pc"',
    );
  }
}

function isEntry(entry: unknown): entry is [TransactionName, string] {
  return Array.isArray(entry) && isTransactionName(entry[0]) && typeof entry[1] === "string";
}
