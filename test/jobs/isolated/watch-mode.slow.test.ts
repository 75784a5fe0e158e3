/** Isolated handlers under `node --watch`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Application } from "../../integrations/frameworks/application.ts";
import { eventually } from "../../support/eventually.ts";

test("an edit of the handler, or of a module that it loads later, restarts the worker", async (t) => {
  const app = new Application(t);
  app.write("handler.mjs", "export default (;");
  app.write("word.cjs", 'module.exports = "first";');
  app.write(
    "main.mjs",
    `import { isolated } from "${import.meta.resolve("../../../src/integrations/isolated/index.ts")}";
    const task = { signal: new AbortController().signal, checkpoint() {} };
    console.log(await isolated(new URL("./handler.mjs", import.meta.url))(null, task).catch(String));
    setInterval(() => {}, 1_000);`,
  );
  const watcher = app.start(["--watch", "main.mjs"]);
  /** The watcher may not have read the last report yet, so the edit is repeated until it restarts the worker. */
  const edit = async (file: string, source: string): Promise<void> => {
    watcher.output = "";
    const attempt = async (): Promise<void> => {
      app.write(file, source);
      await eventually("a restart", () => assert.match(watcher.output, /Restarting/), { withinMs: 3_000 });
    };
    await eventually(`${file} is watched`, attempt, { withinMs: 30_000 });
  };
  await watcher.prints(/cannot be loaded/);
  await edit("handler.mjs", 'export default async () => (await import("./word.cjs")).default;');
  await watcher.prints(/first/);
  await edit("word.cjs", 'module.exports = "second";');
  await watcher.prints(/second/);
  await watcher.stop();
});
