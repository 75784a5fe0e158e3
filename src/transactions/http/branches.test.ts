import assert from "node:assert/strict";
import { test } from "node:test";
import type { Participant } from "../participant.ts";
import { Branches } from "./branches.ts";

/** A participant that always votes yes, and tracks only which branches are prepared. */
class AlwaysYesParticipant implements Participant<object> {
  readonly name = "anywhere";
  readonly #prepared = new Set<string>();

  async begin(transaction: string) {
    return {
      handle: {},
      prepare: async () => {
        this.#prepared.add(transaction);
        return "yes" as const;
      },
      commitAlone: async () => undefined,
      rollback: async () => undefined,
    };
  }

  async commit(transaction: string): Promise<void> {
    this.#prepared.delete(transaction);
  }

  async abort(transaction: string): Promise<void> {
    this.#prepared.delete(transaction);
  }

  async status(transaction: string) {
    return this.#prepared.has(transaction) ? ("prepared" as const) : ("unknown" as const);
  }

  async inDoubt(): Promise<readonly string[]> {
    return [...this.#prepared];
  }
}

test("a repeated call gets the cached response while its branch is open, and begin, call and prepare fail with BRANCH_OVER after a commit or abort", async () => {
  const branches = new Branches(new AlwaysYesParticipant(), { idleMs: 60_000, rememberMs: 60_000, maxBranches: 2 });
  let calls = 0;
  const call = (name: string): Promise<number> => branches.call(name, `${name}/call/1`, {}, async () => ++calls);
  for (let number = 1; number <= 10; number++) {
    const name = `quorate-${number}`;
    await branches.begin(name, {});
    assert.deepEqual([await call(name), await call(name)], [number, number]);
    assert.deepEqual([await branches.prepare(name, {}), await branches.prepare(name, {})], ["yes", "yes"]);
    await assert.rejects(call(name), { code: "BRANCH_OVER" });
    await (number % 2 === 0 ? branches.commit(name, {}) : branches.abort(name, {}));
    for (const late of [branches.begin(name, {}), call(name), branches.prepare(name, {})]) {
      await assert.rejects(late, { code: "BRANCH_OVER" });
    }
  }
  await branches.close({});
});
