/** Implements locks and elections as one key that the holder's session has locked, as `consul lock` does. */
import { mismatch } from "../../coordination/errors.ts";
import type { ElectedLeader } from "../../coordination/interfaces.ts";
import type { ElectionDriver, LeaderClaim, LockDriver } from "../../drivers/driver.ts";
import type { ConsulApi } from "./api.ts";
import { ConsulClaim, type Layout } from "./claim.ts";
import { prefixOf } from "./keys.ts";
import { read, readAfter, type Snapshot, textOf, transact } from "./kv.ts";
import type { SessionTerms } from "./session.ts";

/** Marks a key as a lock for Consul's own clients. */
const LOCK_FLAGS = "3304740253564472344";

export function lockDriver(api: ConsulApi, terms: SessionTerms, name: string): LockDriver {
  return keyDriver(api, terms, `${prefixOf(name)}.lock`);
}

export function electionDriver(api: ConsulApi, terms: SessionTerms, name: string): ElectionDriver {
  const key = `${prefixOf(name)}.leader`;
  const leaderOf = (state: Snapshot): ElectedLeader | null => {
    const entry = state.entries.get(key);
    return entry?.Session === undefined ? null : { fence: BigInt(entry.CreateIndex), value: textOf(entry) };
  };
  return {
    ...keyDriver(api, terms, key),
    leader: async (ctx) => leaderOf(await read(api, key, ctx)),
    async *watch(ctx) {
      for (let index = 0; ; ) {
        const state = await readAfter(api, key, index, { signal: ctx.signal });
        index = state.index;
        yield leaderOf(state);
      }
    },
  };
}

function keyDriver(api: ConsulApi, terms: SessionTerms, key: string): LockDriver<LeaderClaim> {
  return {
    localQueue: "untilAcquired",
    claim: (request) => new ConsulClaim(api, terms, lockLayout(api, key, request.description), request),
  };
}

function lockLayout(api: ConsulApi, Key: string, description: string): Layout {
  return {
    key: Key,
    heldBy({ entries }, session) {
      const entry = entries.get(Key);
      return entry?.Session === session ? entry : undefined;
    },
    isAvailable({ entries }) {
      const entry = entries.get(Key);
      if (entry !== undefined && entry.Flags !== LOCK_FLAGS) {
        throw mismatch(description, `a semaphore or other data at the key ${JSON.stringify(Key)}`, "a lock");
      }
      return entry?.Session === undefined;
    },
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
      await transact(api, description, [
        { Verb: "check-session", Key, Session },
        { Verb: "delete", Key },
      ]);
    },
  };
}
