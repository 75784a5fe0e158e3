/** The counters of each subject, as a calling process sees them. A process loads only the library that it measures. */
import { randomUUID } from "node:crypto";
import type { Quorate } from "quorate";
import { post, untilUp } from "../peers.ts";
import type { Subject } from "./plan.ts";

const TRANSFER_ATTEMPTS = 50;

/** What this process has done so far. A method runs again after each conflict. */
export const tally = { requests: 0, runs: 0 };

export interface Counters {
  add(key: string, bytes: number, callId?: string): Promise<number>;
  read(key: string): Promise<number>;
  transfer(from: string, to: string): Promise<unknown>;
}

export async function connectStore(subject: Subject, urls: readonly string[]): Promise<Quorate> {
  const q = await untilUp(async () =>
    subject === "postgres"
      ? (await import("quorate/postgres")).connect(urls.join(","))
      : (await import("quorate")).connect(urls.join(",")),
  );
  const { store } = q;
  store.txn = counted(store.txn.bind(store));
  store.range = counted(store.range.bind(store));
  const server = store.databaseServer;
  if (server !== undefined) Object.assign(server, { tryTxn: counted(server.tryTxn.bind(server)) });
  return q;
}

function counted<Args extends unknown[], Result>(send: (...args: Args) => Result): (...args: Args) => Result {
  return (...args) => {
    tally.requests += 1;
    return send(...args);
  };
}

export function entityCounters(q: Quorate): Counters {
  const counters = q.entities.define("counter", {
    initial: () => ({ count: 0, text: "" }),
    methods: {
      add({ state }, bytes: number, amount: number) {
        tally.runs += 1;
        state.text ||= "x".repeat(bytes);
        state.count += amount;
        return state.count;
      },
    },
  });
  return {
    add: (key, bytes, callId) => counters.get(key, callId === undefined ? undefined : { callId }).add(bytes, 1),
    read: async (key) => (await counters.read(key))?.count ?? 0,
    transfer: (from, to) =>
      q.transaction(
        async (tx) => {
          await tx.on(counters).get(from).add(0, -1);
          await tx.on(counters).get(to).add(0, 1);
        },
        { attempts: TRANSFER_ATTEMPTS },
      ),
  };
}

export async function peerCounters([url]: readonly string[]): Promise<Counters> {
  const call = (key: string, method: string, bytes: number, callId?: string): Promise<number> => {
    tally.requests += 1;
    const headers = callId === undefined ? undefined : { "idempotency-key": callId };
    return post(`${url}/counter/${key}/${method}`, bytes, headers);
  };
  await untilUp(() => call(randomUUID(), "add", 0));
  return {
    add: (key, bytes, callId) => call(key, "add", bytes, callId),
    read: (key) => call(key, "read", 0),
    transfer: () => Promise.reject(new Error("the peers have no transactions across keys")),
  };
}
