/** Tests `backup` and `snapshot save` on data directories with missing data. */
import assert from "node:assert/strict";
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { appendFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Readable } from "node:stream";
import { after, before, test } from "node:test";
import { start } from "../../api/start.ts";
import { run } from "../program.ts";

// An explicit heap limit keeps the commands under test from replacing this process to raise the limit.
process.env["NODE_OPTIONS"] = "--max-old-space-size=1024";

const root = mkdtempSync(join(tmpdir(), "quorate-incomplete-"));
const intact = join(root, "intact");
after(() => rmSync(root, { recursive: true, force: true }));
before(async () => {
  await using q = await start({ dataDir: intact, timeoutMs: 60_000 });
  for (let n = 0; n < 10; n++) await q.kv.put(`key/${n}`, `value-${n}`);
});

async function quorate(...words: string[]): Promise<{ code: number; stderr: string }> {
  let stderr = "";
  const err = (text: string): void => void (stderr += text);
  const code = await run(words, { env: {}, stdin: Readable.from([]), out: () => undefined, err, isTTY: false });
  return { code, stderr };
}

function copy(): { dataDir: string; segment: string; file: string } {
  const folder = mkdtempSync(join(root, "case-"));
  const dataDir = join(folder, "data");
  cpSync(intact, dataDir, { recursive: true });
  const paths = readdirSync(join(dataDir, "log")).map((name) => join(dataDir, "log", name));
  const segment =
    paths.find((path) => readFileSync(path).includes("value-4")) ?? assert.fail("no log segment contains value-4");
  return { dataDir, segment, file: join(folder, "saved") };
}

for (const command of [["backup"], ["snapshot", "save"]]) {
  const name = command.join(" ");

  test(`${name} of a damaged directory fails, keeps earlier files, and saves the readable data`, async () => {
    const { dataDir, segment, file } = copy();
    const save = (to: string): ReturnType<typeof quorate> => quorate(...command, "--data-dir", dataDir, to);
    assert.deepEqual(await save(file), { code: 0, stderr: "" });
    const good = readFileSync(file);
    writeFileSync(segment, readFileSync(segment, "latin1").replace("value-4", "value-X"), "latin1");

    for (const [to, written] of [
      [file, `${file}.partial`],
      [file, `${file}.partial-2`],
      [`${file}-new`, `${file}-new`],
    ] as const) {
      const { code, stderr } = await save(to);
      assert.equal(code, 1);
      assert.match(stderr, /writes after revision 5 are missing.*quorate repair DIR\.\.\. --output NEW_DIR/);
      assert.ok(stderr.includes(`(keys: 4) is in ${written}`), stderr);
      assert.match(readFileSync(written, "latin1"), /"incomplete":true/);
    }
    assert.ok(good.equals(readFileSync(file)));
    if (name !== "backup") assert.match((await quorate("snapshot", "status", `${file}-new`)).stderr, /is incomplete/);
  });

  test(`${name} fails if the log is missing`, async () => {
    const { dataDir, segment, file } = copy();
    rmSync(segment);
    assert.equal((await quorate(...command, "--data-dir", dataDir, file)).code, 1);
  });

  test(`${name} succeeds if the log ends in a torn write`, async () => {
    const { dataDir, segment, file } = copy();
    await appendFile(segment, Buffer.alloc(100, 7));
    const { code, stderr } = await quorate(...command, "--data-dir", dataDir, file);
    assert.equal(code, 0, stderr);
    assert.match(stderr, /dropped a batch/);
    assert.match(readFileSync(file, "latin1"), /"keys":10/);
  });
}
