/** Implements `quorate task step`, which prints whole step results. */

import { type Command, Option } from "commander";
import { hasCode } from "../../client/context/operation-context.ts";
import type { Codec, StepKind, TaskHandle, Tasks } from "../../core.ts";
import { invalidArgument } from "../../shared/arguments/check.ts";
import { readable } from "../../work/display.ts";
import { addClientOptions } from "../client-options.ts";
import { callError, oneLine, usageError } from "../failure.ts";
import type { JsonObject } from "../format/json.ts";
import { wholeNumber } from "../parse-arguments.ts";
import type { Terminal } from "../terminal.ts";
import { addTargets, forEachTask, type TaskLine, targetsOf } from "./each-task.ts";
import { setHelp } from "./help.ts";
import { withTaskAdvice } from "./task-advice.ts";
import { addFilter, STATES, selectionOf } from "./task-filter.ts";
import { escapeText, jsonText, statesOption, withoutUndefined } from "./work-arguments.ts";

/** Tells steps with the same name apart. */
export interface StepChoice {
  readonly occurrence?: number;
  readonly kind?: StepKind;
}

interface StepFlags extends StepChoice {
  readonly step?: string;
}

export function addStepChoice(command: Command, occurrenceDefault = "the only one"): Command {
  const kinds: readonly StepKind[] = ["step", "sleep", "receive", "call"];
  return command
    .option(
      "--occurrence <number>",
      `which of the steps with that name (default: ${occurrenceDefault})`,
      wholeNumber(1),
    )
    .addOption(new Option("--kind <kind>", "the step's kind, if several kinds share its name").choices(kinds));
}

export function addKeysFile(command: Command, subject: string): Command {
  return command.option(
    "--encryption-keys-file <file>",
    `JSON array of { id, secret }, to decrypt ${subject} (default: the JSON in QUORATE_ENCRYPTION_KEYS)`,
  );
}

/** Reads the keys of `addKeysFile`. */
export async function decryptionKeys(terminal: Terminal, command: Command): Promise<Codec<unknown> | undefined> {
  const { encryptionKeysFile: file } = command.opts<{ readonly encryptionKeysFile?: string }>();
  const keys = (await import("../ui/encryption-keys.ts")).readEncryptionKeys(file, terminal);
  return keys && (await import("../../integrations/encryption/index.ts")).encrypted({ keys, allowPlaintext: true });
}

/** Reads the keys of `addKeysFile`, and returns a function that applies them to a client's tasks. */
export async function decryptingTasks(
  terminal: Terminal,
  command: Command,
): Promise<(q: { readonly tasks: Tasks }) => Tasks> {
  const codec = await decryptionKeys(terminal, command);
  // Under a name that no type has, the keys decrypt, but never change the type's encryption mark.
  return ({ tasks }) => tasks.withCodecs(() => new Map(codec && [["", codec]]));
}

export function addStep(task: Command, terminal: Terminal): void {
  const command = addTargets(task.command("step").summary("print the whole result of a workflow's step"));
  addKeysFile(addStepChoice(command), "results");
  addFilter(command, STATES, statesOption("only tasks in this state", STATES));
  setHelp(
    command,
    "Print the step that --step names: the task's ID, the step's state, and its whole result as JSON or its error. JSON output has one object on each line.",
    ["quorate task step order 17 --step quote", "quorate task step order --all --unfinished --step quote -w json"],
  );
  addClientOptions(command).action(async (type: string, id: string | undefined, flags: StepFlags) => {
    const { step: name, occurrence, kind } = flags;
    if (name === undefined) throw usageError("give the step's name with --step");
    const selector = { name, ...withoutUndefined({ occurrence, kind }) };
    const tasksOf = await decryptingTasks(terminal, command);
    const targets = await targetsOf(terminal, command, id, selectionOf(command), "--step");
    await withTaskAdvice(terminal, command, (context) => {
      return forEachTask(context, tasksOf(context.q).type(type), targets, {
        headers: ["STATE", "RESULT"],
        run: (handle) => stepLine(handle, selector),
      });
    });
  });
}

async function stepLine(handle: TaskHandle<unknown>, selector: StepChoice & { name: string }): Promise<TaskLine> {
  const step = await handle.step(selector).catch((error: unknown) => {
    if (!hasCode(error, "ENCRYPTION_KEY_MISSING")) throw error;
    throw callError(
      `${oneLine(error)} (this command reads keys from --encryption-keys-file or QUORATE_ENCRYPTION_KEYS)`,
    );
  });
  if (step === undefined) {
    const { kind = "step", name, occurrence } = selector;
    throw invalidArgument(
      `task ${jsonText(handle.id)} has no ${kind} ${jsonText(name)}${occurrence ? ` #${occurrence}` : ""}: list its steps with task status --details`,
    );
  }
  const text = step.result === undefined ? escapeText(step.error?.message ?? "") : jsonText(step.result);
  return { outcome: step.state, cells: [text], json: readable(step) as JsonObject };
}
