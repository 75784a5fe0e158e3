/** One embedded store for a test file, and ways to observe child processes. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after } from "node:test";
import { start } from "../../../src/index.ts";
import { isolated } from "../../../src/integrations/isolated/index.ts";
import { eventually } from "../../support/eventually.ts";

export const JOBS = new URL("./jobs.mjs", import.meta.url);
/** Processes for a job to start. Only Linux can find one that has left the process group. */
export const HELPERS = [{}, { detached: process.platform === "linux" }];

const directory = mkdtempSync(join(tmpdir(), "quorate-isolated-"));
let names = 0;
export const newPath = (suffix = "") => join(directory, `${++names}${suffix}`);
export const q = await start({ dataDir: newPath(), sessionTtlMs: 120_000 });
after(async () => {
  await q.close();
  rmSync(directory, { recursive: true });
});

export function writeModule(source, extension = ".mjs") {
  const path = newPath(extension);
  writeFileSync(path, source);
  return path;
}

/** Starts a worker for a new task type, by default with one attempt. */
export function serve(t, handler = isolated(JOBS), { concurrency = 1, ...options } = {}) {
  const type = q.tasks.define(`type-${++names}`, handler, { attempts: 1, retry: () => 0, ...options });
  const worker = type.start({ concurrency });
  const failures = [];
  worker.on("failed", (failure) => failures.push(failure));
  t.after(() => worker.drain({ timeoutMs: 30_000 }));
  return { type, worker, failures, run: async (input) => await (await type.submit(input)).result() };
}

export const until = (description, check) => eventually(description, check, { withinMs: 20_000 });

export function recordedPids(file) {
  return until("the job has started", () => readFileSync(file, "utf8").match(/\d+/g).map(Number));
}

/** A container may have no process that reaps orphans, so a zombie counts as ended. */
export function isRunning(pid) {
  if (process.platform !== "linux") return spawnSync("ps", ["-p", String(pid)]).status === 0;
  try {
    return !/^State:\s+Z/m.test(readFileSync(`/proc/${pid}/status`, "utf8"));
  } catch {
    return false;
  }
}

export const ended = (pids) => until("the processes have ended", () => assert.deepEqual(pids.filter(isRunning), []));

export function warningsOf(t) {
  const messages = [];
  const listener = ({ code, message }) => code === "QUORATE_ISOLATED" && messages.push(message);
  process.on("warning", listener);
  t.after(() => process.off("warning", listener));
  return messages;
}
