// Derives each test file's outcome from the events of the process that ran it.
import { resolve } from "node:path";
import { entryOf } from "./jobs.mjs";

/**
 * @typedef {object} Outcome
 * @property {import("./jobs.mjs").Job} job
 * @property {number} ran the number of tests that ran
 * @property {string[]} skips the tests that did not run, each with its reason
 * @property {string[]} reasons why the file failed, one line each; empty if it passed
 * @property {number} share its part of the process's time, from 0 to 1
 */

/**
 * A failure of the process itself, such as a crash or an unhandled rejection, fails every file in it.
 * @param {import("./jobs.mjs").Job} job one file, or a group
 * @returns {Outcome[]}
 */
export function outcomesOf(job, events) {
  const outcomes = (job.members ?? [job]).map((member) => ({ job: member, ran: 0, skips: [], reasons: [], ms: 1 }));
  const ofProcess = [];
  let [current] = outcomes;
  for (const { type, data } of events) {
    const member = job.members && data.nesting === 0 && outcomes.find((outcome) => outcome.job.path === data.name);
    if (type === "test:start" && member) current = member;
    if (type !== "test:pass" && type !== "test:fail") continue;
    // Node reports the process as a test if it fails, or if it has no tests.
    const isProcess = !member && resolve(data.name) === entryOf(job);
    const skip = data.skip ?? data.todo;
    if (member) member.ms += data.details.duration_ms;
    if (skip !== undefined) current.skips.push(`${data.name} (${current.job.path})${skip === true ? "" : `: ${skip}`}`);
    else if (isFailure({ type, data })) (isProcess ? ofProcess : current.reasons).push(reasonOf(data));
    if (skip === undefined && !isProcess && data.details.type !== "suite") current.ran++;
  }
  // The process sends a summary when its last test has ended, and the parent adds another.
  const summaries = events.filter(({ type }) => type === "test:summary").map(({ data }) => data);
  const isExplained = ofProcess.length > 0 || outcomes.some(({ reasons }) => reasons.length > 0);
  if (!isExplained && summaries.some(({ success }) => !success)) ofProcess.push("the process failed outside its tests");
  if (ofProcess.length === 0 && summaries.length < 2 && !hasEndedItsTests(outcomes, events))
    ofProcess.push("the process exited before it had run its tests");
  const totalMs = outcomes.reduce((sum, { ms }) => sum + ms, 0);
  return outcomes.map(({ ms, reasons, ...rest }) => ({
    ...rest,
    reasons: [...reasons, ...ofProcess],
    share: ms / totalMs,
  }));
}

/** A file may call `process.exit()` after its last test. */
function hasEndedItsTests(outcomes, events) {
  const count = (wanted) => events.filter(({ type }) => type === wanted).length;
  return outcomes.every(({ ran }) => ran > 0) && count("test:complete") >= count("test:enqueue");
}

/** Whether the event reports a failure, and does not merely repeat that of a subtest. */
export function isFailure({ type, data }) {
  return type === "test:fail" && data.details.error.failureType !== "subtestsFailed";
}

/** Returns the first line of the error and of each cause, for a summary that survives when a CI log is truncated. */
function reasonOf({ name, details }) {
  const lines = [];
  for (let error = details.error; error instanceof Error; error = error.cause) {
    const [line] = error.message.split("\n");
    if (!lines.includes(line)) lines.push(line);
  }
  return `${name}: ${lines.join(" < ").slice(0, 500)}`;
}
