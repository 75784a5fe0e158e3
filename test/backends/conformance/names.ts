/** Tests that every valid name works on every backend, and that distinct names never share state. */
import assert from "node:assert/strict";
import type { SuiteContext } from "./context.ts";
import { acquire, assertTaken, EXCLUSIVE, LIMIT } from "./steps.ts";

const NAMES = [
  // Names that a lossy encoding would merge.
  ["a", "A", "a/b", "a-b", "a_b", "a.b", "a b", "a+b", "a%2Fb", "\u00e9", "e\u0301"],
  // Path, URL and hash tag syntax.
  [".", "..", "a/..", "a/./b", "a?b#c", "%", "a\\b", "*", "{}", "{a}", "}{", "-"],
  [" ", "a\0", "a\r\nb", "日本語🔒", "\uffff", "__proto__"],
  // Names that resemble a backend's own keys.
  ["{a}:fence", "a/.lock", "a/leases", "a/locks", "a/b-lock-0000000000", "zookeeper", "election/a", "counter/a"],
  ["1", "2"].map((end) => "x".repeat(2_000) + end),
].flat();

/** Calls `check` for each name, and adds the name to its error. */
async function forEachName(check: (name: string, index: number) => Promise<unknown>): Promise<void> {
  for (const [index, name] of NAMES.entries()) {
    await check(name, index).catch((cause: unknown) => {
      throw new Error(`failed for the name ${JSON.stringify(name.slice(0, 40))}`, { cause });
    });
  }
}

export function names(suite: SuiteContext): void {
  suite.test("lock", "unusual names collide neither with each other nor across primitives", async () => {
    await using holds = new AsyncDisposableStack();
    const hasCounters = suite.has("counter");
    if (hasCounters) await forEachName((name, index) => suite.a.counter(name).add(index + 1, LIMIT));
    for (const kind of EXCLUSIVE.filter((one) => suite.has(one))) {
      // `consul lock` keeps a lock and a semaphore at the same key, so they cannot share a name there.
      const suffix = kind === "semaphore" && suite.a.capabilities.backend === "consul" ? "-permits" : "";
      await forEachName(async (name) => holds.use(await acquire(suite.a, kind, name + suffix)));
      await forEachName((name) => assertTaken(suite.b, kind, name + suffix));
    }
    await holds.disposeAsync();
    await forEachName(async (name, index) => {
      await (await acquire(suite.b, "lock", name)).release(LIMIT);
      if (hasCounters) assert.equal(await suite.b.counter(name).get(LIMIT), BigInt(index + 1));
    });
  });

  suite.test("lock", "a leading slash makes another name, and is refused where names are paths", async (name) => {
    await using _held = await acquire(suite.a, "lock", name);
    const other = async () => await acquire(suite.b, "lock", `/${name}`);
    if (suite.a.capabilities.backend !== "zookeeper") await (await other()).release(LIMIT);
    else await assert.rejects(other, { code: "INVALID_ARGUMENT", message: /omit the slash/ });
  });

  suite.test("lock", "a lock can be acquired while locks on paths below its name are held", async (name) => {
    await using holds = new AsyncDisposableStack();
    for (const suffix of ["/b-lock-0000000000", "/b__lock__0000000000", "/.lock", "/b/c", "/b", ""]) {
      assert.ok(
        holds.use(await suite.a.lock(name + suffix).tryAcquire(LIMIT)),
        `the lock ${name}${suffix} should be free`,
      );
    }
  });

  suite.test("rateLimiter", "limiters with different unusual names do not share a limit", async () => {
    const options = { limit: 1, windowMs: 600_000 };
    for (const expected of [true, false]) {
      await forEachName(async (name) => {
        assert.equal(await suite.a.rateLimiter(name, options).tryAcquire(LIMIT), expected);
      });
    }
  });

  for (const kind of EXCLUSIVE) {
    suite.test(kind, "invalid names are rejected", async () => {
      for (const name of ["", "a/", "a//b", "\ud83d", 7 as never]) {
        await assert.rejects(async () => acquire(suite.a, kind, name), { code: "INVALID_ARGUMENT" });
      }
    });
  }
}
