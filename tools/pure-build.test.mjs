import assert from "node:assert/strict";
import { dirname } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { createContext, runInContext } from "node:vm";
import { buildForBrowsers, pureModulesEntry } from "./pure-build.mjs";

const root = dirname(dirname(fileURLToPath(import.meta.url)));

test("pure modules import no Node built-ins, directly or transitively", async () => {
  const source = pureModulesEntry(root);
  assert.ok(source.split("\n").length > 100, "most files of the pure modules were not found");
  const { problems, code } = await buildForBrowsers(root, source);
  assert.deepEqual(problems, []);
  assert.ok(code.length > 100_000, `the bundle is only ${code.length} bytes`);
});

test("reports a direct or transitive import of a Node built-in", async () => {
  for (const source of ['import "node:fs";', 'import { connect } from "./src/index.ts"; connect("a");']) {
    const { problems } = await buildForBrowsers(root, source);
    assert.match(problems[0] ?? "none", /Could not resolve "(node:)?\w+/);
  }
});

test("quorate/core runs with only browser globals", async () => {
  const { problems, code } = await buildForBrowsers(
    root,
    `
    import { Quorate } from "./src/core.ts";
    import { MemoryServer } from "./src/client/connection/testing/memory-server.ts";
    import { MemoryStore } from "./src/client/connection/testing/memory-store.ts";

    const clock = {
      now: () => performance.now(),
      wallClock: () => Date.now(),
      after: (ms, run) => {
        const timer = setTimeout(run, ms);
        return { cancel: () => clearTimeout(timer) };
      },
      soon: (run) => void setTimeout(run, 0),
      afterEvent: queueMicrotask,
    };
    const words = () => crypto.getRandomValues(new BigUint64Array(1))[0];
    const random = { uint32: () => Number(words() & 0xffffffffn), uint64: words };

    async function use() {
      const store = new MemoryStore(new MemoryServer(clock), { clock, random });
      const q = new Quorate(store);
      await q.kv.put("greeting", "hällo");
      const text = await q.lock("a").run(async (lock) => {
        await q.guard(lock).put("b", String(await q.counter("c").add(2)));
        return (await q.kv.get("greeting"))?.value + " " + (await q.kv.get("b"))?.value;
      });
      await q.close();
      return text;
    }
    result = use();
  `,
  );
  assert.deepEqual(problems, []);
  // A new context has only the JavaScript built-ins and these globals, so `process`, `Buffer` and `require` are
  // undefined.
  const web = { AbortController, AbortSignal, TextDecoder, TextEncoder, clearTimeout, crypto, performance };
  const context = createContext({ ...web, queueMicrotask, setTimeout, result: null });
  runInContext(code, context);
  assert.equal(await context.result, "hällo 2");
});
