/** Follows the advice of `backup` and `restore` about files and used targets. */
import assert from "node:assert/strict";
import { cpSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Readable } from "node:stream";
import { after, test } from "node:test";
import { start } from "../../api/start.ts";
import { run } from "../program.ts";

const root = mkdtempSync(join(tmpdir(), "quorate-advice-"));
after(() => rmSync(root, { recursive: true, force: true }));
const open = (name: string) => start({ dataDir: join(root, name), shared: true, timeoutMs: 60_000 });

/** Returns the exit code and the standard error. */
async function quorate(command: string, name: string, ...flags: string[]): Promise<string> {
  let stderr = "";
  const err = (text: string): void => void (stderr += text);
  const words = [command, join(root, "saved"), "--data-dir", join(root, name), "--command-timeout=60s", ...flags];
  const code = await run(words, { env: {}, stdin: Readable.from([]), out: () => undefined, err, isTTY: false });
  return `${code} ${stderr}`.trim();
}

test("after a rehearsal, an empty target and a copy of the files give the source's state", async () => {
  await using source = await open("source");
  await using _rehearsal = await open("rehearsal");
  await using target = await open("target");
  const payout = await source.tasks.type("payout").submit(1);
  assert.equal(await quorate("backup", "source"), "0");
  assert.equal(await quorate("restore", "rehearsal", "--merge"), "0");

  await payout.cancel();
  for (const path of ["a", "b"]) await source.files("documents").put(path, "signed");
  const onlyFiles = /^0 quorate: warning: .*not their contents.*DATA_DIR\/files$/;
  assert.match(await quorate("backup", "source"), /^1 .*keys are saved, but not the contents.*--without-files$/);
  assert.equal(await quorate("backup", "source", "--without-files"), "0");
  assert.match(await quorate("restore", "rehearsal"), /^2 .*into an empty cluster.*tasks can run again/);
  assert.match(await quorate("restore", "rehearsal", "--merge"), /warning: the target has keys under task\/\./);

  assert.match(await quorate("restore", "target"), onlyFiles);
  cpSync(join(root, "source/files"), join(root, "target/files"), { recursive: true });
  assert.equal(await (await target.files("documents").get("a")).text(), "signed");
  const { waiting, cancelled } = await target.tasks.type("payout").counts();
  assert.deepEqual([waiting, cancelled], [0, 1]);
});
