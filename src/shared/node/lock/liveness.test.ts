/** A competitor on the same mount can change its socket between any two checks. It is never on another mount. */
import assert from "node:assert/strict";
import fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, test } from "node:test";
import { Claim } from "./claim.ts";
import { claimantsIn } from "./entries.ts";
import { livenessOf } from "./liveness.ts";

/** Returns two claims. The competitor has been listed, and its socket still listens but cannot be reached. */
async function setUp(t) {
  const directory = fs.mkdtempSync(join(tmpdir(), "quorate-"));
  const competitor = await Claim.create(directory);
  const [listed] = await claimantsIn(directory);
  const own = await Claim.create(directory);
  t.after(async () => {
    await Promise.all([own.withdraw(), competitor.withdraw()]);
    fs.rmSync(directory, { recursive: true });
  });
  const path = join(directory, competitor.name);
  fs.unlinkSync(path);
  return { competitor, path, liveness: () => livenessOf(listed, directory, own) };
}

describe("a claimant in Linux's socket table", { skip: process.platform !== "linux" && "needs /proc" }, () => {
  test("is not elsewhere if it has unlinked its socket, and not yet closed it", async (t) => {
    const { competitor, liveness } = await setUp(t);
    assert.equal(await liveness(), "alive");
    await competitor.withdraw();
    assert.equal(await liveness(), "dead");
  });

  test("is not elsewhere if it dies just after the table was read", async (t) => {
    const { competitor, path, liveness } = await setUp(t);
    const { readFile } = fs.promises;
    t.mock.method(fs.promises, "readFile", async (...args) => {
      const table = await readFile(...args);
      await competitor.withdraw();
      fs.writeFileSync(path, "");
      return table;
    });
    assert.equal(await liveness(), "alive");
    assert.equal(await liveness(), "dead");
  });

  test("is elsewhere if its entry stays and refuses connections", async (t) => {
    const { path, liveness } = await setUp(t);
    fs.writeFileSync(path, "");
    assert.equal(await liveness(), "elsewhere");
  });
});
