import assert from "node:assert/strict";
import { existsSync, mkdtempDisposableSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { dataDirOf } from "../../../src/embedded/options.ts";
import { start } from "../../../src/index.ts";

test("start() creates no data directory if an .env file is in UTF-16, and opens one that exists", async (t) => {
  using folder = mkdtempDisposableSync(join(tmpdir(), "quorate-env-file-"));
  const [file, dataDir] = [join(folder.path, ".env"), join(folder.path, "default")];
  writeFileSync(file, "\ufeffDATA_DIR=store\r\n", "utf16le");
  t.mock.property(process, "execArgv", [`--env-file=${file}`]);
  for (const shared of [false, true])
    await assert.rejects(start({ dataDir, shared }), { code: "DATA_DIR", message: /is in UTF-16.*save it as UTF-8/ });
  assert.ok(!existsSync(dataDir));
  assert.equal(dataDirOf({ dataDir: folder.path }), folder.path);
});
