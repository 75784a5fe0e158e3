/**
 * Checks that a write guarded by a lock commits only while the lock key exists with the create revision at which it was
 * acquired, and that no guarded write is undone by an earlier one of the same holder.
 */
import type { ReferenceHistory } from "../../history.ts";
import type { RecipeChecker } from "../../recipes/history.ts";
import { lifetimesUnder } from "../../recipes/key-lifetimes.ts";
import { GUARDED_PREFIX } from "../../recipes/lock-operations.ts";
import { violation } from "../describe.ts";
import { groupBy } from "./describe.ts";

const NAME = "guarded writes";
const ORDER = "no guarded write is undone";

interface GuardedWrite {
  readonly revision: number;
  readonly key: string;
  /** Its position among the calls. */
  readonly number: number;
  readonly heldKey: string;
  readonly fence: number;
}

/** Yields the guarded writes in the order in which they were applied. */
function* appliedWrites({ changes }: ReferenceHistory): Generator<GuardedWrite> {
  for (const { revision, events } of changes) {
    for (const { type, kv } of events) {
      if (type !== "put" || !kv.key.startsWith(GUARDED_PREFIX)) continue;
      const [number, heldKey = "", fence] = kv.value.split(" ");
      yield { revision, key: kv.key, number: Number(number), heldKey, fence: Number(fence) };
    }
  }
}

export const guardedWrites: RecipeChecker = {
  name: NAME,
  source: "client/session/fenced-write.ts; Burrows 2006, Chubby's sequencers",
  check(_history, reference) {
    const lifetimes = groupBy(lifetimesUnder(reference, ""), ({ key }) => key);
    for (const { revision, key, heldKey, fence } of appliedWrites(reference)) {
      const lifetime = lifetimes.get(heldKey)?.find(({ created }) => created.revision === fence);
      if (lifetime !== undefined && (lifetime.deleted === null || lifetime.deleted.revision > revision)) continue;
      const reason =
        lifetime?.deleted === undefined
          ? "never existed"
          : `was deleted at revision ${lifetime.deleted?.revision ?? 0}`;
      return violation(
        NAME,
        `${key} was written at ${revision} under the guard of ${heldKey} with fencing token ${fence}, which ${reason}`,
      );
    }
    return null;
  },
};

/** A holder makes one call at a time, so an acknowledged write can be undone only by one with a lower number. */
export const guardedOrder: RecipeChecker = {
  name: ORDER,
  source: "client/session/fenced-write.ts",
  check(_history, reference) {
    const latest = new Map<string, GuardedWrite>();
    for (const write of appliedWrites(reference)) {
      const holder = `${write.heldKey} with fencing token ${write.fence}`;
      const previous = latest.get(holder);
      if (previous !== undefined && previous.number >= write.number) {
        return violation(
          ORDER,
          `write ${write.number} of ${write.key} under ${holder} was applied at ${write.revision}, ` +
            `and undid write ${previous.number}, which was applied at ${previous.revision}`,
        );
      }
      latest.set(holder, write);
    }
    return null;
  },
};
