/** Checks that each ID generator issues unique IDs, and that the IDs it issues to each client process increase. */
import type { RecipeChecker } from "../../recipes/history.ts";
import { violation } from "../describe.ts";
import { groupBy } from "./describe.ts";

const NAME = "unique IDs";

export const uniqueIds: RecipeChecker = {
  name: NAME,
  source: "client/coordination/block-ids.ts, snowflake-ids.ts",
  check({ ids }) {
    for (const [source, sourceIds] of groupBy(ids, ({ source }) => source)) {
      const owners = new Map<bigint, string>();
      const highest = new Map<string, bigint>();
      for (const { program, id } of sourceIds) {
        const owner = owners.get(id);
        if (owner !== undefined) return violation(NAME, `${id} of ${source} was given to ${owner} and to ${program}`);
        owners.set(id, program);
        const before = highest.get(program) ?? 0n;
        if (id < before) return violation(NAME, `${program} was given ${id} of ${source} after ${before}`);
        highest.set(program, id);
      }
    }
    return null;
  },
};
