/** execa uses signal-exit, which replaces `process.emit` while a child runs, and then restores the one from its import. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";
import { fromNpm } from "../../support/install.ts";
import { missing } from "../../support/programs.ts";

const EXECA = fromNpm("execa 5 and 10", ["execa@10.2.1", "execa5@npm:execa@5.1.1"]);
const skip = missing(EXECA);

for (const imported of ['{ execa } from "execa"', 'execa from "execa5"']) {
  test(`a worker survives failed runs whose branches unwind through ${imported}`, { skip }, () => {
    const program = `
      import ${imported};
      import { setTimeout as sleep } from "node:timers/promises";
      import { setUpHandler } from ${JSON.stringify(import.meta.resolve("../../workflows/handler-fixture.ts"))};
      for (let n = 0; n < 2; n++) {
        const unwound = Promise.withResolvers();
        const remind = async (task) => {
          try { await task.receive("never"); } finally { await execa("true"); await sleep(1); unwound.resolve(); }
        };
        const handler = (_, task) => { void remind(task); throw new Error("failed"); };
        await setUpHandler().resultOf(handler, { attempts: 1 }).catch(() => {});
        await unwound.promise;
        await sleep(1);
      }
      console.log("alive");
      Promise.reject(new Error("the application's own"));`;
    const options = { cwd: EXECA.directory, encoding: "utf8" } as const;
    const { status, stdout, stderr } = spawnSync(process.execPath, ["--input-type=module", "-e", program], options);
    assert.deepEqual([status, stdout], [1, "alive\n"], stderr);
    assert.match(stderr, /Error: the application's own/);
  });
}
