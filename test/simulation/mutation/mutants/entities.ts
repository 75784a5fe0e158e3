/** Mutants of entities that show that the simulator's checkers can fail. `../entity-bugs.ts` has one for each rule. */
import type { Mutant } from "../mutant.ts";

const common = { module: "work", engine: "any", profile: "entities", source: "docs/internals/entities.md" } as const;

export const entities: readonly Mutant[] = [
  {
    ...common,
    name: "entity-reply-from-stale-cache",
    description: "A call that writes nothing replies from the client's cache, and misses another client's write.",
    patches: [
      {
        file: "src/entities/calls/turn.ts",
        text: "!this.#isFresh && !isUnchanged(",
        replacement: "false && !isUnchanged(",
      },
    ],
  },
  {
    ...common,
    name: "entity-write-passes-a-lock",
    profile: "entity transfers",
    description: "A call writes a record that a prepared transaction has locked, whose commit then undoes the call.",
    patches: [
      {
        file: "src/entities/calls/commit.ts",
        text: "else compare.push(...noLockAfter(",
        replacement: "else [].push(...noLockAfter(",
      },
    ],
  },
  {
    ...common,
    name: "entity-call-id-not-compared",
    description: "A write from the cache does not compare its call IDs, so a repeated call takes effect again.",
    patches: [{ file: "src/entities/calls/commit.ts", text: "if (!receipts.has(key))", replacement: "if (false)" }],
  },
  {
    ...common,
    name: "entity-message-without-id",
    description: "A message stores no ID, so it takes effect again if its worker fails after the write.",
    patches: [{ file: "src/entities/background/worker.ts", text: "args: encoded, id,", replacement: "args: encoded," }],
  },
  {
    ...common,
    name: "entity-messages-ordered-by-clocks",
    description: "Messages are ordered by the clocks of the sender's clients, so a later one overtakes an earlier one.",
    patches: [{ file: "src/entities/core/entity-context.ts", text: "changes.sent + 1", replacement: "0" }],
  },
  {
    ...common,
    name: "entity-call-passes-due-alarm",
    description: "An alarm counts as due only after a margin for skewed clocks, so a call runs before it.",
    patches: [
      { file: "src/entities/core/alarms.ts", text: "first.at <= now ?", replacement: "first.at + 100 <= now ?" },
    ],
  },
];
