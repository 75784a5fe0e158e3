import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { SCHEMA_VERSION } from "./migrations.ts";

test("the table of format versions lists every version of the schema", () => {
  const page = readFileSync(new URL("../../../../../docs/compatibility.md", import.meta.url), "utf8");
  const listed = Array.from(page.matchAll(/^\| \[?PostgreSQL schema[^|]*\| (\d+) \|/gm), ([, version]) =>
    Number(version),
  );
  assert.deepEqual(
    listed,
    Array.from({ length: SCHEMA_VERSION }, (_, at) => at + 1),
  );
});
