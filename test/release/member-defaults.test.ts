/**
 * Compares the settings that a member of `start()` gets without options. Most are filled in where they are used, and
 * would take minutes or gigabytes to observe, so this test records the calls that pass them on.
 */
import assert from "node:assert/strict";
import { registerHooks } from "node:module";
import { join } from "node:path";
import { test } from "node:test";
import { CURRENT, checkOut, importEntryPoint, LATEST, missingHistory, temporaryDirectory } from "./releases.ts";

/** Maps the server's functions and classes to the settings in their first argument or result. */
const OBSERVED = {
  GroupReplica: ({ snapshotPolicy, catchUpEntries, compactor, strictReconfigCheck, maxLearners }) => ({
    snapshotCount: snapshotPolicy.entries,
    catchUpEntries,
    historyBudgetBytes: compactor.historyBudgetBytes,
    autoCompaction: compactor.autoCompaction,
    strictReconfigCheck,
    maxLearners,
  }),
  engineOptions: (_, { electionTimeoutMs, heartbeatIntervalMs, leaseReads, priority }) => ({
    electionTimeoutMs,
    heartbeatIntervalMs,
    leaseReads,
    priority,
  }),
  parseEngineChoice: (_, { kind }) => kind.name,
  kvMethods: ({ limits }) => limits,
};

const seen = new Map();
globalThis.observed = (name, original) =>
  function (...args) {
    const result = new.target ? Reflect.construct(original, args) : original(...args);
    seen.set(name, OBSERVED[name](args[0], result));
    return result;
  };
registerHooks({
  load(url, context, next) {
    const loaded = next(url, context);
    if (!url.includes("/src/server/")) return loaded;
    const source = Buffer.from(loaded.source).toString();
    const names = Object.keys(OBSERVED).filter((name) => new RegExp(`(class|function) ${name}\\b`).test(source));
    return { ...loaded, source: source + names.map((name) => `${name} = observed("${name}", ${name});`).join("") };
  },
});

async function settingsOf(checkout) {
  seen.clear();
  const { memberOptions } = await import(join(checkout, "src/server/member/thread/options.ts"));
  const { startMember } = await importEntryPoint(checkout, ".");
  await (await startMember(memberOptions({ dataDir: temporaryDirectory() }))).stop();
  for (const name of Object.keys(OBSERVED)) assert.ok(seen.get(name), `${name} gave no settings: update OBSERVED`);
  return { options: memberOptions({}), ...Object.fromEntries(seen) };
}

test(`a member has the defaults of ${LATEST}`, { skip: missingHistory(LATEST) }, async () => {
  const released = await settingsOf(checkOut(LATEST, ["package.json", "src"]));
  assert.deepEqual(await settingsOf(CURRENT), released);
});
