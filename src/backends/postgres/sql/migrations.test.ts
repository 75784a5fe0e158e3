import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { globSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { readSql } from "./files.ts";
import { ROUTINE_FILES, SCHEMA_VERSION } from "./migrations.ts";
import { schemaNamed } from "./schema.ts";
import { migrationScript } from "./script.ts";

const FIXTURES = join(import.meta.dirname, "../../../../test/upgrades/fixtures");
const ROUTINES = ROUTINE_FILES.map((file) => readSql(file)).join("");

test("the released migrations have their checksums, and a released version's SQL has not changed", () => {
  const lists = globSync("*/migrations/SHA256SUMS", { cwd: FIXTURES }).map((list) => join(FIXTURES, list));
  assert.ok(lists.length > 0);
  for (const list of lists) {
    for (const line of readFileSync(list, "utf8").trim().split("\n")) {
      const [checksum, file] = line.split("  ");
      const released = readFileSync(join(dirname(list), file), "utf8");
      assert.equal(createHash("sha256").update(released).digest("hex"), checksum, `${file} differs from ${list}`);
      if (Number.parseInt(file, 10) !== SCHEMA_VERSION) continue;
      // Existing schemas get a change only with a higher SCHEMA_VERSION.
      assert.deepEqual(migrationScript(schemaNamed("quorate")).split("\n"), released.split("\n"));
    }
  }
});

test("every file of routines is installed, and defines routines that no other does", () => {
  const files = globSync("routines/*.sql", { cwd: import.meta.dirname }).map((file) => file.replaceAll("\\", "/"));
  assert.deepEqual(ROUTINE_FILES.toSorted(), files.toSorted());
  const names = ROUTINES.match(/(?<=^CREATE .*?@schema@\.)\w+/gm);
  assert.deepEqual(names, [...new Set(names)]);
  assert.doesNotMatch(ROUTINES, /^CREATE (?!OR REPLACE)/m);
});

test("the SQL means the same with any standard_conforming_strings", () => {
  const sql = migrationScript(schemaNamed("quorate")).replaceAll(/\bE'[^']*'/g, "");
  assert.deepEqual(sql.match(/.*\\.*/g), null);
});

test("the table of format versions lists every version of the schema", () => {
  const page = readFileSync(new URL("../../../../docs/internals/formats.md", import.meta.url), "utf8");
  const listed = Array.from(page.matchAll(/^\| \[?PostgreSQL schema[^|]*\| (\d+) \|/gm), ([, version]) =>
    Number(version),
  );
  assert.deepEqual(
    listed,
    Array.from({ length: SCHEMA_VERSION }, (_, at) => at + 1),
  );
});

test("after its commit, a procedure that writes only calls the functions that hadNoEffect knows", () => {
  const sql = ROUTINES.replaceAll("@schema@", '"quorate"')
    .replaceAll(/--.*/g, "")
    // It is a read, so it can always be repeated.
    .replaceAll(/PROCEDURE "quorate"\.poll\(.*?END \$\$/gs, "");
  const endings = Array.from(sql.matchAll(/\bCOMMIT\b(.*?)\$\$/gs), ([, rest]) => rest.replaceAll(/\s+/g, " "));
  assert.ok(endings.length >= 4);
  const call = /(\w+ :=|PERFORM) "quorate"\.(header|find_recipients|notify_recipients)\([^;"]*;/g;
  const control = /IF recipients\.channels IS NULL THEN|RETURN;|END IF;|COMMIT;/g;
  for (const ending of endings) {
    assert.match(ending, /"quorate"\.header\(/);
    assert.match(ending.replaceAll(call, "").replaceAll(control, ""), /^; +END $/);
  }
  for (const [, rest] of sql.matchAll(/\bCALL [^;]*;(.*?)\$\$/gs)) assert.match(rest, /^(\s*END IF;)*\s*END $/);
});
