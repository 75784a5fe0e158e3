import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { installationProblem } from "./installed.mjs";

const temporaryFolders = [];
after(() => {
  for (const folder of temporaryFolders) rmSync(folder, { recursive: true });
});

const pkg = { version: "1.2.3", integrity: "sha512-abc" };

/** Creates a project folder with a lock file and, if `record` is given, npm's record of the installed packages. */
function folderWith(lock, record, installed = Object.keys(record ?? {})) {
  const folder = mkdtempSync(join(tmpdir(), "quorate-installed-"));
  temporaryFolders.push(folder);
  writeFileSync(join(folder, "package-lock.json"), JSON.stringify({ packages: lock }));
  if (record !== undefined) {
    mkdirSync(join(folder, "node_modules"));
    writeFileSync(join(folder, "node_modules", ".package-lock.json"), JSON.stringify({ packages: record }));
  }
  for (const path of installed) mkdirSync(join(folder, path), { recursive: true });
  return folder;
}

test("a complete installation reports no problem", () => {
  const folder = folderWith({ "": { name: "x" }, "node_modules/a": pkg }, { "node_modules/a": pkg });
  assert.equal(installationProblem(folder), undefined);
});

test("an optional package for another platform may be absent", () => {
  const lock = { "node_modules/a": pkg, "node_modules/a-win32": { ...pkg, optional: true } };
  assert.equal(installationProblem(folderWith(lock, { "node_modules/a": pkg })), undefined);
});

test("a missing, outdated, changed or removed package is reported", () => {
  const lock = { "node_modules/a": pkg };
  const problems = [
    installationProblem(folderWith(lock, undefined)),
    installationProblem(folderWith(lock, {})),
    installationProblem(folderWith(lock, { "node_modules/a": { ...pkg, version: "1.2.2" } })),
    installationProblem(folderWith(lock, { "node_modules/a": { ...pkg, integrity: "sha512-xyz" } })),
    installationProblem(folderWith(lock, { "node_modules/a": pkg }, [])),
  ];
  assert.deepEqual(problems, [
    "nothing is installed",
    "node_modules/a is missing",
    "node_modules/a is 1.2.2, not 1.2.3",
    "node_modules/a has another content hash",
    "node_modules/a was removed",
  ]);
});

test("a corrupt installation record is reported as a problem; a corrupt lock file throws", () => {
  const folder = folderWith({ "node_modules/a": pkg }, { "node_modules/a": pkg });
  writeFileSync(join(folder, "node_modules", ".package-lock.json"), "{");
  assert.match(installationProblem(folder), /is unreadable/);
  writeFileSync(join(folder, "package-lock.json"), "{}");
  assert.throws(() => installationProblem(folder), /no packages field/);
});
