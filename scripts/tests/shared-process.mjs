// Runs the test files in QUORATE_TEST_FILES one after another, so that they load the library only once.
//
// No file may depend on the files before it. Each is a suite, which limits its hooks to its own tests, and gets its own
// instances of the fixture modules. After each, mocks are restored, and the library forgets the warnings that it has
// emitted. A file fails if it leaves the process changed.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { registerHooks } from "node:module";
import { after, describe, mock } from "node:test";
import { setImmediate } from "node:timers/promises";
import { pathToFileURL } from "node:url";
// It sets the PATH, which must not count as a change by the first file that imports it.
import "../../test/support/programs.ts";

const ROOT = pathToFileURL(`${process.cwd()}/`).href;
/** test/support is loaded once, because it manages the ports and the children of the whole process. */
const FIXTURE = /^(?!.*\.test\.\w+$)(test\/(?!support\/)|src\/.*\/testing\/)[^?]*$/;
const WARNINGS = import.meta.resolve("../../src/shared/arguments/warning.ts");
const FORGET = "export function forget() { warned.clear(); attachments.clear(); processWarnings.length = 0; }";

const paths = JSON.parse(process.env.QUORATE_TEST_FILES);
delete process.env.QUORATE_TEST_FILES;
const warnings = await importWith(WARNINGS, FORGET);

let instance = 0;
registerHooks({
  resolve(specifier, context, next) {
    const found = next(specifier, context);
    const isFixture = found.url.startsWith(ROOT) && FIXTURE.test(found.url.slice(ROOT.length));
    return isFixture ? { ...found, url: `${found.url}?${instance}` } : found;
  },
});

// node:test keeps a process alive only until its first suite has ended.
const keepAlive = setInterval(() => undefined, 60_000);
for (const path of paths) {
  instance++;
  const listeners = process.listeners("warning");
  await describe(path, async () => {
    const before = processState();
    await import(pathToFileURL(path).href);
    after(() => {
      mock.reset();
      const changed = Object.keys(before).filter((name) => before[name] !== processState()[name]);
      const remedy = 'restore that, or add the line "// Needs its own process: <reason>"';
      assert.ok(changed.length === 0, `${path} has changed ${changed.join(", ")}: ${remedy}`);
    });
  });
  // Node delivers warnings asynchronously.
  await setImmediate();
  for (const listener of process.listeners("warning"))
    if (!listeners.includes(listener)) process.off("warning", listener);
  mock.reset();
  warnings.forget();
}
clearInterval(keepAlive);

function processState() {
  const functions = { process: ["emitWarning"], console: ["log", "warn", "error"], Date: ["now"], Math: ["random"] };
  const methods = Object.entries(functions).flatMap(([owner, names]) =>
    names.map((name) => [`${owner}.${name}`, globalThis[owner][name]]),
  );
  const settings = { "process.env": JSON.stringify(process.env), "the working directory": process.cwd() };
  return { ...settings, ...Object.fromEntries(methods), Date, Promise, fetch, setTimeout };
}

/** Imports a module with more code at its end, so that the product needs no switch for tests. */
async function importWith(target, code) {
  const hooks = registerHooks({
    load(url, context, next) {
      const loaded = next(url, context);
      return url === target ? { ...loaded, source: `${readFileSync(new URL(url), "utf8")}\n${code}` } : loaded;
    },
  });
  const module = await import(target);
  hooks.deregister();
  return module;
}
