/** A store as a participant whose handle is the public key-value API, for a service that keeps its data in a store. */

import type { Kv } from "../../client/kv/kv.ts";
import { invalidArgument } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { InFlightCalls, SavepointCalls } from "../handle-calls.ts";
import type { Participant } from "../participant.ts";
import { type StoreParticipant, storeParticipant } from "./store-participant.ts";
import { checkedLocking, TransactionKv, type TransactionKvOptions } from "./transaction-kv.ts";

/**
 * Like `storeParticipant`, for `participantHandler`: `work` receives the API of `tx.on(kv)`, with the codec and
 * namespace of `kv`. Two participants of a transaction cannot keep their data in one cluster, even in different
 * namespaces. That includes the coordinator, if the transaction uses its keys, tasks or queues.
 *
 * @throws QuorateError `INVALID_ARGUMENT`
 * @example
 * ```ts
 * const handler = participantHandler(kvParticipant("orders", store.kv), {
 *   secret,
 *   work: (keys, { body }) => keys.put(`order/${body}`, "placed"),
 * });
 * ```
 */
export function kvParticipant<In, Out>(
  name: string,
  kv: Kv<In, Out>,
  options: TransactionKvOptions = {},
): Participant<TransactionKv<In, Out>> {
  is.objectWith("a Kv, such as q.kv", "store", "scope")(kv, "kvParticipant", "kv");
  checkedLocking(options, "kvParticipant");
  const store = storeParticipant(name, kv) as StoreParticipant;
  return {
    name,
    records: store.records,
    handleMethods: ["get", "range", "put", "delete"],
    async begin(transaction, call) {
      // Ends a wait for a lock once the branch is over, since the requests of a service have no signal.
      const ended = new AbortController();
      const signal = call.signal === undefined ? ended.signal : AbortSignal.any([call.signal, ended.signal]);
      const branch = await store.begin(transaction, { ...call, signal });
      const calls = new InFlightCalls();
      const rollback = async (): Promise<void> => {
        calls.end();
        ended.abort();
        await branch.rollback();
      };
      const finish = async <T>(send: () => Promise<T>): Promise<T> => {
        try {
          const pending = calls.end();
          if (pending > 0)
            throw invalidArgument(`${name}: ${pending} calls are still pending: await every call in work()`);
          return await send();
        } catch (error) {
          await rollback();
          throw error;
        }
      };
      return {
        handle: new TransactionKv(Promise.resolve(branch), kv.scope, calls, options),
        prepare: (vote) => finish(() => branch.prepare(vote)),
        commitAlone: (vote) => finish(() => branch.commitAlone(vote)),
        rollback,
        hasWritten: () => branch.hasWritten(),
        async savepoint() {
          const undo = branch.markWrites();
          const ownCalls = new SavepointCalls();
          return {
            handle: new TransactionKv(Promise.resolve(branch), kv.scope, ownCalls, options),
            release: async () => ownCalls.release(),
            rollback: () => ownCalls.drain().then(undo),
            undo: async () => {
              undo();
              return true;
            },
          };
        },
      };
    },
    commit: (transaction, call) => store.commit(transaction, call),
    abort: (transaction, call) => store.abort(transaction, call),
    status: (transaction, call) => store.status(transaction, call),
    hasPrepared: (transaction, call) => store.hasPrepared(transaction, call),
    inDoubt: (call) => store.inDoubt(call),
  };
}
