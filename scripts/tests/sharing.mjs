// Groups test files that can share a process, because loading the library costs more than most files' tests.
// shared-process.mjs runs a group.
import { existsSync, readFileSync } from "node:fs";
import { isSlow, suiteOf } from "./suites.mjs";

const FILES_PER_PROCESS = 30;
/** The folders whose quick and slow files need no other process. */
const IN_MEMORY = [
  /^src\//,
  /^test\/(coordination|entities|messaging|data\/files|manual\/arguments|transactions\/(coordinator|participants|sagas))\//,
  /^test\/(jobs|workflows)\/(?!generated\/|isolated\/|outages\/)/,
];
/** A file that matches reads or changes state of the whole process, and gets its own. */
const PROCESS_STATE = [
  /\bprocess\.(env\b|chdir|exit|emit\b|argv|std|umask|getActive|memoryUsage|listener|remove|(on|once)\((?!"warning"))/,
  /\bglobalThis\b|\bmock\.timers\b|\bsyncBuiltinESMExports\b|\bassert\.snapshot\b/,
  /"node:(async_hooks|diagnostics_channel|module|v8)"|"@opentelemetry\//,
  // Task metrics are counted for the whole process.
  /\bcreateMonitor\b/,
  // The named exports of a built-in module can keep a mock after it has been restored.
  /\bmock\.\w+\((crypto|dns|fs|http|net|os|tls)\b/,
  /^\/\/ Needs its own process: /m,
];

/** @typedef {import("./jobs.mjs").Job} Job */

/**
 * Replaces the jobs that can share a process with groups, each in the position of its first job. The same jobs always
 * give the same groups. A group is a job with `members`.
 * @param {readonly Job[]} jobs
 * @returns {Job[]}
 */
export function shareProcesses(jobs) {
  const groups = new Map();
  const sharing = jobs.filter(canShare).sort((a, b) => (a.id < b.id ? -1 : 1));
  for (const alike of Map.groupBy(sharing, ({ stage, path }) => `${stage.name} ${suiteOf(stage, path)}`).values()) {
    const size = Math.ceil(alike.length / Math.ceil(alike.length / FILES_PER_PROCESS));
    while (alike.length > 1) {
      const group = groupOf(alike.splice(0, size));
      for (const member of group.members) groups.set(member, group);
    }
  }
  return [...new Set(jobs.map((job) => groups.get(job) ?? job))];
}

/** @param {Job[]} members */
export function groupOf(members) {
  const sum = (key) => members.reduce((total, member) => total + member[key], 0);
  const id = `${members[0].id} and ${members.length - 1} more in one process`;
  return { ...members[0], id, members, seconds: sum("seconds"), cpuSeconds: sum("cpuSeconds") };
}

function canShare({ stage, file, path }) {
  const isShort = () => suiteOf(stage, path) === "quick" || isSlow(stage, path);
  const isInMemory = stage.name === "behaviour-embedded" || IN_MEMORY.some((folder) => folder.test(path));
  if (!isInMemory || !isShort() || !existsSync(file)) return false;
  if (stage.env.QUORATE_TEST_PACKAGE !== undefined) return false;
  const source = readFileSync(file, "utf8");
  return !PROCESS_STATE.some((pattern) => pattern.test(source));
}
