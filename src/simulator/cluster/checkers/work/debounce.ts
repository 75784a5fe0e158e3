/**
 * Checks that a debounced task runs with the input of its last submission, and that a submission creates a new task only
 * if the previous one with its debounce key is due.
 */
import type { ReferenceHistory, Violation } from "../../history.ts";
import { lifetimesUnder } from "../../recipes/key-lifetimes.ts";
import { DEBOUNCE_MS, type DebouncedSubmission, type WorkChecker, type WorkHistory } from "../../work/history.ts";
import { violation } from "../describe.ts";
import { runText } from "./describe.ts";
import { putsUnder } from "./library-writes.ts";
import { taskHistories } from "./task-records.ts";

const NAME = "the last debounced input runs";

export const debounce: WorkChecker = {
  name: NAME,
  source: "work/storage/debounce.ts; docs/jobs/tasks.md",
  check: (history, reference) => checkInputs(history, reference) ?? checkCollapsed(history, reference),
};

function checkInputs({ debounced, runs }: WorkHistory, reference: ReferenceHistory): Violation | null {
  const histories = taskHistories(reference);
  for (const [number, call] of debounced.entries()) {
    const { type, id, outcome } = call;
    if (outcome === "acknowledged" && !histories.has(`${type} ${id}`)) {
      return violation(NAME, `the debounced input ${number} was acknowledged, but its task ${id} was never stored`);
    }
    for (const run of runs.filter((candidate) => candidate.debounced === number)) {
      const subject = `${runText(run)} had the input ${number}`;
      if (outcome === "refused") return violation(NAME, `${subject}, which was refused`);
      if (id !== null && id !== run.id) return violation(NAME, `${subject}, which belongs to the task ${id}`);
      const later = debounced.findIndex((other) => other.id === run.id && precedes(call, other));
      if (later >= 0) return violation(NAME, `${subject}, which was replaced by ${later}`);
      const other = runs.find((candidate) => (candidate.id === run.id) !== (candidate.debounced === number));
      if (other !== undefined) return violation(NAME, `${subject}, and ${runText(other)} had ${other.debounced}`);
    }
  }
  return null;
}

/** A client keeps the order of its concurrent submissions. One with an unknown outcome may be stored at any later time. */
function precedes({ outcome, program, invoked, returned }: DebouncedSubmission, other: DebouncedSubmission): boolean {
  if (outcome !== "acknowledged" || returned === null) return false;
  return (program === other.program ? invoked : returned).order < other.invoked.order;
}

function checkCollapsed({ debounced }: WorkHistory, reference: ReferenceHistory): Violation | null {
  for (const type of new Set(debounced.map((call) => call.type))) {
    const prefix = `task/${type}//`;
    const records = putsUnder(reference, `${prefix}t/`);
    const delayed = ["d/", "l/"].flatMap((kind) => lifetimesUnder(reference, prefix + kind));
    const writes = putsUnder(reference, `${prefix}debounce/`).map(({ key: marker, value, revision }) => {
      const id = JSON.parse(value) as string;
      const record = records.find((put) => put.revision === revision && put.key === `${prefix}t/${id}`);
      const { dueMs = 0, token = "" } = JSON.parse(record?.value ?? "{}") as { dueMs?: number; token?: string };
      // A retry or a suspension delays the same message again, possibly under the other prefix.
      const message = delayed.find(({ key, created }) => created.revision === revision && key.endsWith(`/${token}`));
      return { marker, id, revision, dueMs, message };
    });
    for (const { marker, id, revision, dueMs } of writes) {
      const before = writes.findLast((other) => other.marker === marker && other.revision < revision);
      if (before === undefined || before.id === id) continue;
      // The submitter decides by its own clock, and a worker whose clock is ahead may have moved the message.
      const wasDue = dueMs - DEBOUNCE_MS >= before.dueMs;
      if (wasDue || (before.message?.deleted?.revision ?? Number.POSITIVE_INFINITY) < revision) continue;
      return violation(NAME, `the task ${id} was created at ${revision}, when ${before.id} was not due`);
    }
  }
  return null;
}
