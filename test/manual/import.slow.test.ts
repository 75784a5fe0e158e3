/** Runs examples/import with few rows. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdtempDisposable } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { start } from "../../src/index.ts";
import { freeUrl } from "../support/ports.ts";
import { root } from "./page.ts";

test("the import is cancelled, runs to its end, and retries its failed rows", async () => {
  await using directory = await mkdtempDisposable(join(tmpdir(), "quorate-import-test-"));
  const url = await freeUrl();
  await using _member = await start({ dataDir: directory.path, listenClientUrls: [url] });
  const { stdout } = await promisify(execFile)(
    process.execPath,
    [join(root, "scripts", "example.mjs"), "import", "100", "20"],
    { env: { ...process.env, QUORATE_ENDPOINTS: url }, timeout: 120_000, killSignal: "SIGKILL" },
  );
  assert.match(stdout, /^ {2}\[#+\.+\] \d+ done/m);
  assert.match(stdout, /^Cancelled: \d+ done, \d failed, [1-9]\d* cancelled of 100$/m);
  assert.deepEqual(stdout.slice(stdout.indexOf("Finished")).match(/^\S.*/gm), [
    "Finished: 95 done, 5 failed, 0 cancelled of 100",
    ...[20, 40, 60, 80, 100].map(
      (row) => `Failed: NonRetryableError: line ${row + 1}, P${row}: unknown category garden`,
    ),
    "Added the category, and retried 5 rows",
    "Finished: 100 done, 0 failed, 0 cancelled of 100",
    "The shop has 100 products",
  ]);
});
