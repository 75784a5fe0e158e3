/** A step whose child process is not available waits, and its handler sees no error. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { describe, test } from "node:test";
import { isolated } from "../../../src/integrations/isolated/index.ts";
import { newPath, serve, until, writeModule } from "./fixture.ts";

const BROKEN = (file) => `if (!fs.existsSync(${file})) throw new Error("broken");`;
const SLOW = (file) => `while (!fs.existsSync(${file})) await new Promise((resolve) => setTimeout(resolve, 20));`;

describe("a step waits", { concurrency: true }, () => {
  for (const [title, loading, wrap, options] of [
    ["while its module does not load", BROKEN, (call) => call, {}],
    ["even if its function catches the error", BROKEN, (call) => call.catch(() => "caught"), {}],
    ["if it times out before it has a child", SLOW, (call) => call, { timeoutMs: 3_000 }],
  ] as const) {
    test(title, async (t) => {
      const repaired = newPath();
      const source = `import fs from "node:fs"; ${loading(JSON.stringify(repaired))} export default (_, step) => step.attempt;`;
      await using render = isolated(writeModule(source), { kind: "step" });
      const { type, failures } = serve(t, (_, task) =>
        task
          .step("render", (step) => wrap(render(null, step)), { attempts: 1, ...options })
          .catch(() => task.step("refund", () => "refunded")),
      );
      const handle = await type.submit(null);
      await until("the step waits", async () => assert.equal((await handle.status()).waitingFor[0].name, "render"));
      writeFileSync(repaired, "");
      assert.deepEqual([await handle.result(), failures], [1, []]);
    });
  }
});
