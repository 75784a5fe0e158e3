/** Words advice as commands that can be pasted into a shell. They reach the same store and tasks, and show no secret. */

import { randomUUID } from "node:crypto";
import type { Command } from "commander";
import { redactUrl } from "../../client/connection/redact-url.ts";
import type { TaskGroupStatus } from "../../core.ts";
import { escapeControls } from "../../shared/arguments/control-characters.ts";
import { type Remedy, type Wording, withWording } from "../../work/display.ts";
import { type LibraryContext, withQuorate } from "../client-options.ts";
import { givenClientFlags } from "../client-settings.ts";
import type { Terminal } from "../terminal.ts";
import { givenFilterFlags } from "./task-filter.ts";

interface StepFlags {
  readonly name: string;
  readonly occurrence?: number;
  readonly kind?: string;
}

/** Like `withQuorate`, for a subcommand whose first argument is a task type. Errors and warnings advise commands. */
export function withTaskAdvice<T>(
  terminal: Terminal,
  command: Command,
  run: (context: LibraryContext) => Promise<T>,
): Promise<T> {
  const say: Wording = {
    selector: (step) => choiceOf(step).join(" "),
    remedy: (remedy) => {
      const [subcommand, ...flags] = wordsOf(remedy);
      return commandLine(command, subcommand, [remedy.type ?? command.processedArgs[0], remedy.id], flags);
    },
  };
  return withQuorate(terminal, command, {}, (context) => withWording(context.q, say, () => run(context)));
}

/** Returns the rewind of exactly the tasks that this `task retry --all` selects. */
export function rewindOfFailed(command: Command, from: StepFlags): string {
  const given = givenFilterFlags(command);
  const filter = command.options
    .filter((option) => given.includes(`--${option.name()}`))
    .flatMap((option) => {
      const value = command.getOptionValue(option.attributeName());
      if (option.name() === "label") return Object.entries(value).map((pair) => flag("--label", pair.join("=")));
      // A duration before now would select other tasks later.
      return flag(`--${option.name()}`, option.flags.endsWith("<time>") ? new Date(value).toISOString() : `${value}`);
    })
    // A retry takes it for every ID, and a rewind refuses it.
    .filter((words) => words !== flag("--prefix", ""));
  // With a fixed ID, the next incident's rewind would be a duplicate.
  const choices = `--messages keep --id retry-${randomUUID().slice(0, 8)}`;
  const flags = ["--all --state failed --include-failed", ...filter, ...fromOf(from), choices];
  return commandLine(command, "rewind", [command.processedArgs[0]], flags);
}

/** Returns the command that lists the failed members of a group. */
export function listOfFailed(command: Command, { type, prefix }: TaskGroupStatus): string {
  return commandLine(command, "list", [type], ["--state failed", flag("--prefix", prefix)]);
}

function wordsOf(remedy: Remedy): readonly [subcommand: string, ...flags: string[]] {
  switch (remedy.action) {
    case "keepSteps":
      return ["retry", "--keep-steps"];
    case "keepCheckpoint":
    case "dropCheckpoint": {
      const choice = remedy.action === "keepCheckpoint" ? "--keep-checkpoint" : "--no-keep-checkpoint";
      return remedy.keepSteps ? ["retry", "--keep-steps", choice] : ["retry", choice];
    }
    case "cancelKeepingSteps":
      return ["cancel", "--keep-steps"];
    case "retryFrom":
      return ["retry", ...(remedy.from ? fromOf(remedy.from) : ["--from STEP"])];
    case "rewind":
      return ["rewind", ...fromOf(remedy.from), "--include-failed --messages CHOICE"];
    default:
      return [remedy.action];
  }
}

function fromOf(step: StepFlags): readonly string[] {
  return [flag("--from", step.name), ...choiceOf(step)];
}

function choiceOf({ occurrence = 1, kind }: StepFlags): readonly string[] {
  return [`--occurrence ${occurrence}`, ...(kind === undefined ? [] : [`--kind ${kind}`])];
}

function commandLine(command: Command, subcommand: string, names: readonly string[], flags: readonly string[]): string {
  const hidden: string[] = [];
  const client = givenClientFlags(command).map(([name, value]) => {
    if (value === true) return name;
    if (!mayBeSecret(name, value)) return flag(name, value);
    // Without the flag, the command could reach another store. The shell refuses to run it until the variable is set.
    const variable = `SAME_${name.slice(2).toUpperCase()}`;
    hidden.push(`${variable} to your ${name}`);
    return `${name}="\${${variable}:?}"`;
  });
  const [operands, options] = [names.map(shellWord), [...flags, ...client]];
  const words = names.some((name) => name.startsWith("-"))
    ? [...options, "--", ...operands]
    : [...operands, ...options];
  const note = hidden.length === 0 ? "" : ` (first set ${hidden.join(" and ")})`;
  return `\`quorate task ${subcommand} ${words.join(" ")}\`${note}`;
}

function mayBeSecret(name: string, value: string): boolean {
  if (name === "--endpoints") return value.split(",").some((url) => redactUrl(url) !== url);
  return name === "--password" || (name === "--user" && value.includes(":"));
}

function flag(name: string, value: string): string {
  return `${name}${value.startsWith("-") ? "=" : " "}${shellWord(value)}`;
}

function shellWord(text: string): string {
  if (/^[\w./:,-]+$/.test(text)) return text;
  if (escapeControls(text) === text && !text.includes("`")) return `'${text.replaceAll("'", "'\\''")}'`;
  // An error cannot show control characters, and a backtick would seem to end the command.
  const bytes = Buffer.from(text).toString("latin1");
  return `$'${bytes.replace(/[^\w ./:,-]/g, (byte) => `\\${byte.charCodeAt(0).toString(8).padStart(3, "0")}`)}'`;
}
