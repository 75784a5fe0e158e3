/** The failure policy of every storage: an outage is `UNAVAILABLE`, never lost data. `test/data/files` covers stalls. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { start } from "../../../src/api/start.ts";
import { assertBytes, CLIENT, chunked, collect, textOf } from "./context.ts";

const UNAVAILABLE = { code: "UNAVAILABLE", retryable: true };

/**
 * Checks a file set during and after each outage.
 * @param outages functions that start an outage, and return a function that ends it
 * @param options `count` is the number of files; `listing` and `writing` are false if those need not fail
 */
export async function assertOutlastsOutages(storage, outages, { count = 1, listing = true } = {}) {
  const dataDir = mkdtempSync(join(tmpdir(), "quorate-files-"));
  using _ = { [Symbol.dispose]: () => rmSync(dataDir, { recursive: true }) };
  await using q = await start({ ...CLIENT, dataDir });
  const files = q.files("outage", { storage });
  const paths = Array.from({ length: count }, (_, index) => `file-${index}`);
  for (const path of paths) await files.put(path, path);
  await files.put("garbage", "old");
  await files.delete("garbage");

  for (const [index, begin] of outages.entries()) {
    const end = await begin();
    const reads = await Promise.all(paths.map((path) => textOf(files, path).catch((error) => error)));
    const failures = reads.filter((result, at) => result !== paths[at]);
    assert.ok(failures.length > 0, `outage ${index} affects no file`);
    for (const error of failures) assert.equal(error.code, "UNAVAILABLE", `outage ${index}: ${error}`);
    assert.deepEqual([...new Set((await files.verify()).problems.map(({ kind }) => kind))], ["unreadable"]);
    if (listing) await assert.rejects(files.gc({ graceMs: 0 }), UNAVAILABLE);
    const codes = await Promise.all(
      paths.map((path) =>
        files.put(`new/${path}`, "new").then(
          () => [],
          (error) => error.code,
        ),
      ),
    );
    assert.deepEqual([...new Set(codes.flat())], ["UNAVAILABLE"], `outage ${index}`);
    await end();
  }

  for (const path of paths) assert.equal(await textOf(files, path), path);
  assert.deepEqual((await files.verify()).problems, []);
  assert.ok((await files.gc({ graceMs: 0 })).deleted >= 1);
}

/**
 * Loses the response to each request of a write in turn, for a new object and a replacement of each size.
 * @param mayFail whether a request's lost response may fail the write with `UNAVAILABLE`
 */
export async function assertSurvivesLostResponses(storage, proxy, sizes, mayFail = (_request) => false) {
  let objects = 0;
  for (const size of sizes) {
    for (const replace of [false, true]) {
      for (let nth = 1, lost = null; nth === 1 || lost !== null; nth++) {
        const [name, bytes] = [`f/${objects++}`, randomBytes(size)];
        let requests = 0;
        lost = null;
        proxy.intercept = () => false;
        if (replace) await storage.write(name, chunked(Buffer.alloc(size)));
        proxy.intercept = (request) => {
          // Parts are retried like any small write, and losing each of them would take long.
          if (request.url.includes("partNumber") || ++requests !== nth) return false;
          lost = request;
          return "lose";
        };
        const error = await storage.write(name, chunked(bytes), { replace }).catch((error) => error);
        proxy.intercept = () => false;
        if (error === undefined) assertBytes(await collect(storage.read(name)), bytes);
        else assert.ok(error.code === "UNAVAILABLE" && mayFail(lost), error);
      }
    }
  }
}
