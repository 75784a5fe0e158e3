/** Implements locks and elections as one key that the holder's session has locked, as `consul lock` does. */
import { mismatch } from "../../client/coordination/errors.ts";
import type { ElectedLeader } from "../../client/coordination/interfaces.ts";
import type { ElectionDriver, LockDriver } from "../../client/drivers/driver.ts";
import { describeNamed } from "../../client/kv/names.ts";
import type { ConsulApi } from "./api.ts";
import { type ClaimEnvironment, driverOf, type Layout } from "./claim.ts";
import { prefixOf } from "./keys.ts";
import { type Entry, read, type Snapshot, textOf, transact } from "./kv.ts";

/** Marks a key as a lock for Consul's own clients. */
const LOCK_FLAGS = "3304740253564472344";

export function lockDriver(environment: ClaimEnvironment, name: string): LockDriver {
  return driverOf(environment, lockLayout(environment.api, `${prefixOf(name)}.lock`, describeNamed("lock", name)));
}

export function electionDriver(environment: ClaimEnvironment, name: string): ElectionDriver {
  const { api, watcher } = environment;
  const key = `${prefixOf(name)}.leader`;
  const leaderOf = (state: Snapshot): ElectedLeader | null => {
    const entry = state.entries.get(key);
    return entry?.Session === undefined ? null : { fence: BigInt(entry.CreateIndex), value: textOf(entry) };
  };
  return {
    ...driverOf(environment, lockLayout(api, key, describeNamed("election", name))),
    leader: async (ctx) => leaderOf(await read(api, key, ctx)),
    async *watch(ctx) {
      for (let state = await read(api, key, ctx); ; state = await watcher.next(key, state, "waiter", ctx.signal))
        yield leaderOf(state);
    },
  };
}

function lockLayout(api: ConsulApi, Key: string, description: string): Layout {
  const contenders = ({ entries }: Snapshot): Entry[] => {
    const entry = entries.get(Key);
    if (entry !== undefined && entry.Flags !== LOCK_FLAGS) {
      throw mismatch(description, `a semaphore or other data at the key ${JSON.stringify(Key)}`, "a lock");
    }
    return entry?.Session === undefined ? [] : [entry];
  };
  return {
    key: Key,
    heldBy({ entries }, session) {
      const entry = entries.get(Key);
      return entry?.Session === session ? entry : undefined;
    },
    isAvailable: (state) => contenders(state).length === 0,
    contenders,
    take({ entries }, Session, Value) {
      const Index = entries.get(Key)?.ModifyIndex;
      return transact(api, description, [
        // If one of Consul's own clients left the key behind, recreate it, so that it gets a new CreateIndex (the
        // fencing token).
        Index === undefined ? { Verb: "check-not-exists", Key } : { Verb: "delete-cas", Key, Index },
        { Verb: "lock", Key, Session, Value, Flags: LOCK_FLAGS },
      ]);
    },
    async leave(Session) {
      const outcome = await transact(api, description, [
        { Verb: "check-session", Key, Session },
        { Verb: "delete", Key },
      ]);
      return outcome !== "conflict";
    },
  };
}
