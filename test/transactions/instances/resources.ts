/** The resources that the instances of a service share. Each execution of a call inserts one row. */
import { MemoryServer } from "../../../src/client/connection/testing/memory-server.ts";
import { MemoryStore } from "../../../src/client/connection/testing/memory-store.ts";
import type { MemoryClient, MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { prefixRange, rangeRequest } from "../../../src/client/kv/requests.ts";
import { GrpcStatus, QuorateError } from "../../../src/errors.ts";
import type { Participant } from "../../../src/transactions/participant.ts";
import type { Dice, Library } from "./plan.ts";

export interface Resource {
  /** Connects one instance. `disconnect` is called when its process dies. */
  connect(client: MemoryClient, library: Library): { participant: Participant<object>; disconnect: () => void };
  insert(handle: object, row: string): Promise<unknown>;
  rows(): string[];
  inDoubt(): string[];
  /** The transactions that hold a connection. */
  open(): string[];
}

/**
 * Models PostgreSQL. An open branch belongs to its connection, so two instances can have different branches of one name.
 * Only one of them can be prepared at a time, and a finished branch leaves no record. There are no row locks.
 */
export function database(name: string, { timeline }: MemoryWorld, dice: Dice): Resource {
  const rows: string[] = [];
  const sessions = new Set<{ client: MemoryClient; transaction: string; writes: string[] }>();
  const prepared = new Map<string, string[]>();
  const records = new Map<string, string>();
  const latency = (): number => 1 + dice.below(dice.fault("slowStatement") ? 1_500 : 4);

  function connect(client: MemoryClient) {
    let isConnected = true;
    /** The server also executes a statement whose sender has died since. */
    async function statement<T>(execute: () => T): Promise<T> {
      await new Promise<void>((resolve) => isConnected && timeline.at(timeline.now + latency(), resolve));
      try {
        return execute();
      } finally {
        await new Promise<void>((resolve) => client.store.clock.after(latency(), resolve));
      }
    }
    function begin(transaction: string) {
      const session = { client, transaction, writes: [] as string[] };
      if (isConnected) sessions.add(session);
      let hasEnded = false;
      let tail: Promise<unknown> = Promise.resolve();
      const inOrder = async <T>(isLast: boolean, execute: () => T): Promise<T> => {
        if (hasEnded) throw new QuorateError("BRANCH_OVER", GrpcStatus.failedPrecondition, "the branch has ended");
        hasEnded = isLast;
        const result = tail.then(() => statement(execute));
        tail = result.catch(() => undefined);
        return await result;
      };
      const end = <T>(execute: () => T): Promise<T> =>
        inOrder(true, () => {
          sessions.delete(session);
          if (dice.fault("failedStatement")) throw new Error("a deferred constraint is violated");
          const result = execute();
          if (!dice.fault("failedStatement")) return result;
          throw new QuorateError("OUTCOME_UNKNOWN", GrpcStatus.unknown, "the connection was lost");
        });
      const handle = { insert: (row: string) => inOrder(false, () => session.writes.push(row)) };
      return {
        handle,
        savepoint: async () => {
          const { length } = session.writes;
          const undo = (): void => {
            if (dice.fault("failedStatement", 3)) throw new Error("the savepoint does not exist");
            session.writes.length = length;
          };
          const rollback = () => inOrder(false, undo);
          return { handle, release: async () => undefined, rollback, undo: () => rollback().then(() => true) };
        },
        prepare: () =>
          end(() => {
            if (session.writes.length === 0) return "readOnly" as const;
            if (prepared.has(transaction)) throw new Error("the transaction identifier is already in use");
            prepared.set(transaction, session.writes);
            return "yes" as const;
          }),
        commitAlone: () => end(() => void rows.push(...session.writes)),
        rollback: () => end(() => undefined).catch(() => undefined),
      };
    }
    const participant: Participant<object> = {
      name,
      begin: (transaction) => statement(() => begin(transaction)),
      commit: (transaction) =>
        statement(() => {
          rows.push(...(prepared.get(transaction) ?? []));
          prepared.delete(transaction);
        }),
      abort: (transaction) => statement(() => void prepared.delete(transaction)),
      status: (transaction) =>
        statement(() => {
          if (dice.fault("failedStatement"))
            throw new QuorateError("TIMEOUT", GrpcStatus.deadlineExceeded, "timed out");
          return prepared.has(transaction) ? "prepared" : "unknown";
        }),
      inDoubt: () => statement(() => [...prepared.keys()]),
      records: {
        ready: async () => undefined,
        read: (transaction) => statement(() => records.get(transaction) ?? null),
        replace: (transaction, expected, next) =>
          statement(() => {
            const matches = (records.get(transaction) ?? null) === expected;
            if (matches) records.set(transaction, next);
            return matches;
          }),
        delete: (transactions) =>
          statement(() => {
            for (const transaction of transactions) records.delete(transaction);
          }),
        list: () => statement(() => new Map(records)),
      },
    };
    const disconnect = (): void => {
      isConnected = false;
      for (const session of sessions) if (session.client === client) sessions.delete(session);
    };
    return { participant, disconnect };
  }

  return {
    connect,
    insert: (handle, row) => handle["insert"](row),
    rows: () => rows,
    inDoubt: () => [...prepared.keys()],
    open: () => [...sessions].map(({ transaction }) => transaction),
  };
}

/** The production store participant, on a store of its own. Releases before 0.8 have no `kvParticipant`. */
export function store(name: string, world: MemoryWorld): Resource {
  const server = new MemoryServer(world.client().store.clock);
  const keys = (prefix: string) => {
    const { key, rangeEnd } = prefixRange(prefix);
    return server.keyspace.range(rangeRequest(key, { rangeEnd })).kvs;
  };
  let inserts = 0;
  return {
    connect: ({ store: { clock, random } }, library) => ({
      participant: (library.kvParticipant ?? library.storeParticipant)(
        name,
        new library.Quorate(new MemoryStore(server, { clock, random })).kv,
      ),
      disconnect: () => undefined,
    }),
    insert: (handle, row) =>
      handle["put"]?.(`row/${++inserts}`, row) ?? handle["write"](`row/${++inserts}`, { value: row, lease: 0n }, null),
    rows: () => keys("row/").map(({ value }) => value),
    inDoubt: () => [...keys("txn/branch/"), ...keys("txn/write/")].map(({ key }) => key),
    open: () => [],
  };
}
