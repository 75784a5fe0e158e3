/**
 * Checks that a write guarded by a lock commits only while the lock key exists with the create revision at which it was
 * acquired.
 */
import type { RecipeChecker } from "../../recipes/history.ts";
import { lifetimesUnder } from "../../recipes/key-lifetimes.ts";
import { GUARDED_PREFIX } from "../../recipes/lock-operations.ts";
import { violation } from "../describe.ts";
import { groupBy } from "./describe.ts";

const NAME = "guarded writes";

export const guardedWrites: RecipeChecker = {
  name: NAME,
  source: "client/coordination/guard.ts; Burrows 2006, Chubby's sequencers",
  check(_history, reference) {
    const lifetimes = groupBy(lifetimesUnder(reference, ""), ({ key }) => key);
    for (const { revision, events } of reference.changes) {
      for (const { type, kv } of events) {
        if (type !== "put" || !kv.key.startsWith(GUARDED_PREFIX)) continue;
        const at = kv.value.lastIndexOf(" ");
        const [key, fence] = [kv.value.slice(0, at), Number(kv.value.slice(at + 1))];
        const lifetime = lifetimes.get(key)?.find(({ created }) => created.revision === fence);
        if (lifetime !== undefined && (lifetime.deleted === null || lifetime.deleted.revision > revision)) continue;
        const reason =
          lifetime?.deleted === undefined
            ? "never existed"
            : `was deleted at revision ${lifetime.deleted?.revision ?? 0}`;
        return violation(
          NAME,
          `${kv.key} was written at ${revision} under the guard of ${key} with fencing token ${fence}, which ${reason}`,
        );
      }
    }
    return null;
  },
};
