import assert from "node:assert/strict";
import fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { stagingName } from "../../server/persistence/restore-traces.ts";
import { nodeDisk } from "../../shared/node/disk.ts";
import { populate } from "./staging.ts";

const NAMES = ["identity", "log", "snapshots", "tail"];

for (const stage of ["a read", "a failing read", "a write"]) {
  test(`a command that is displaced during ${stage} leaves its successor's files alone`, async (t) => {
    const directory = fs.mkdtempSync(join(tmpdir(), "quorate-staging-"));
    t.after(() => fs.rmSync(directory, { recursive: true }));
    const paths = NAMES.map((name) => join(directory, stagingName, name));
    const displace = () => {
      for (const name of fs.readdirSync(directory)) if (name.startsWith("lock-")) fs.rmSync(join(directory, name));
      for (const path of paths) fs.writeFileSync(path, "successor");
    };
    const stages = {
      async read() {
        if (stage !== "a write") displace();
        if (stage === "a failing read") throw new Error("damaged input");
      },
      async write() {
        for (const path of paths) fs.writeFileSync(path, "displaced");
        if (stage === "a write") displace();
      },
    };
    await assert.rejects(populate(nodeDisk, { directory, flag: "--data-dir" }, stages), /has taken over/);
    for (const path of paths) assert.equal(fs.readFileSync(path, "utf8"), "successor");
  });
}
