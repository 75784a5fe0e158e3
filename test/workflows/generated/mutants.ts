/** Faults that releases have had, as patches of the sources. Generated programs must find each from their seeds alone. */
import { cpSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Mutant } from "../../simulation/mutation/mutant.ts";
import { applyPatches, filesOf } from "../../simulation/mutation/patch.ts";
import { CURRENT, temporaryDirectory } from "../../upgrades/releases.ts";

export interface Fault extends Pick<Mutant, "name" | "patches"> {
  /** The kind of finding that it must cause. */
  readonly kind: string;
}

const EFFECTS = "src/work/tasks/run/steps/step-effects.ts";
const RETRY_PLAN = "src/work/tasks/admin/repair/retry-plan.ts";

const fault = (name: string, kind: string, ...patches: [file: string, text: string, replacement: string][]): Fault => ({
  name,
  kind,
  patches: patches.map(([file, text, replacement]) => ({ file, text, replacement })),
});

export const PROGRAM_FAULTS: readonly Fault[] = [
  fault("a step stores the handler's effects", "effects: committed for an earlier run", [
    EFFECTS,
    "return own.length === 0 ? undefined : own.map(({ effect }) => effect);",
    "return this.#list.all;",
  ]),
  fault("a failed step keeps its effects", "effects: committed for a failed step", [
    EFFECTS,
    "this.#list.remove((this.of(step) ?? []).filter(([key]) => !keys.has(key)));",
    "",
  ]),
  fault("a running step keeps its effects", "effects: committed for an unfinished step", [
    EFFECTS,
    "this.#list.remove(this.#owned.splice(0).map(({ effect }) => effect));",
    "this.#owned.splice(0);",
  ]),
  fault("a replay parses the input again", "decisions: the input changed", [
    "src/work/tasks/run/parsed-input.ts",
    "  if (marker === undefined) {",
    "  if (true) {",
  ]),
  fault("a replay keeps only an error's message", "decisions: the test of an error changed", [
    "src/work/tasks/run/errors/copied-errors.ts",
    "return this.#revive(step).error;",
    "return new Error(this.#revive(step).error.message);",
  ]),
  fault(
    "a retry ignores the steps that have followed a failure",
    "identity: a call got another's result",
    [RETRY_PLAN, "const laterSteps = laterStepsOf(id, repeated, kept);", "const laterSteps = null;"],
    [RETRY_PLAN, "const orderOf = orderAfter(repeated, kept);", "const orderOf = () => ({});"],
    [
      "src/work/tasks/run/divergence/retried-order.ts",
      "const branches = BranchCheck.of(parts.log.loaded);",
      "const branches = null;",
    ],
  ),
  fault(
    "a retry gives a later message to an earlier receive",
    "messages: moved to a wait that had ended",
    [RETRY_PLAN, "if (losers.has(step)) return sent;", ""],
    [
      RETRY_PLAN,
      'return isFollowed || (state === "timedOut" && !isSelected) ? sent : firstMessage;',
      "return firstMessage;",
    ],
  ),
];

export const COMBINATION_FAULTS: readonly Fault[] = [
  fault(
    "a suspension that writes a key twice stops the worker",
    "workers: a worker crashed",
    [
      "src/work/tasks/format/transitions.ts",
      "if (hasNotices) success.push(deletePrefixOp(notices));",
      "if (hasNotices || isCleaningUp) success.push(this.#put(record));",
    ],
    [
      "src/work/tasks/worker/task-settler.ts",
      'if (!(error instanceof QuorateError) || hasCode(error, "CLOSED")) throw error;',
      'if (!(error instanceof QuorateError) || hasCode(error, "CLOSED", "DUPLICATE_KEY")) throw error;',
    ],
  ),
  fault("a retry replaces the finished child of a call", "once: a finished child ran again", [
    RETRY_PLAN,
    "(step === first ? !hasFailed(step) : firstStartOf(step) > end)",
    '(step === first ? !hasFailed(step) : firstStartOf(step) > end) || (step.kind === "call" && step.state === "done")',
  ]),
];

/** Returns the patched text of each file. @throws Error if a patch no longer matches */
export function patchedFiles(planted: Fault): [file: string, source: string][] {
  return filesOf(planted).map((file) => [file, applyPatches(planted, file, readFileSync(join(CURRENT, file), "utf8"))]);
}

/** Returns a copy of the working tree's library that has the fault. */
export function checkoutWith(planted: Fault): string {
  const directory = temporaryDirectory();
  for (const entry of ["src", "package.json"])
    cpSync(join(CURRENT, entry), join(directory, entry), { recursive: true });
  symlinkSync(join(CURRENT, "node_modules"), join(directory, "node_modules"));
  for (const [file, source] of patchedFiles(planted)) writeFileSync(join(directory, file), source);
  return directory;
}
