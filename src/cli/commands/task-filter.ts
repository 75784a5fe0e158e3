/** The flags that select tasks. Listing, counting and every bulk command share them. */

import { type Command, InvalidArgumentError, Option } from "commander";
import type { TaskState } from "../../core.ts";
import { parseDuration } from "../../shared/arguments/duration.ts";
import type { TaskFilter } from "../../work/inputs.ts";
import { stagesOf } from "../../work/inputs.ts";
import { usageError } from "../failure.ts";
import { parseZonedTime, wholeNumber } from "../parse-arguments.ts";
import { labelOption } from "./task-labels.ts";
import { withoutUndefined } from "./work-arguments.ts";

export const UNFINISHED: readonly TaskState[] = ["blocked", "waiting", "running"];
export const REPAIRABLE: readonly TaskState[] = [...UNFINISHED, "failed"];
export const STATES: readonly TaskState[] = [...UNFINISHED, "done", "failed", "cancelled"];
const HEADING = "Filter (a time is 2027-01-31T08:00Z, or 90m for that long ago):";

export interface Selection extends Omit<TaskFilter, "state"> {
  readonly state?: TaskState | readonly TaskState[];
  readonly limit?: number;
}

interface FilterFlags extends Omit<Selection, "key" | "labels" | "step"> {
  readonly label?: TaskFilter["labels"];
  readonly unfinished?: boolean;
  readonly includeFailed?: boolean;
  readonly limitKey?: string;
  readonly step?: string;
  readonly stepState?: "waiting" | "done" | "failed" | "timedOut";
  readonly stepFinishedAfter?: number;
  readonly stepFinishedBefore?: number;
}

/** Refuses the value of an unset shell variable. */
export function nonEmpty(text: string): string {
  if (text === "") throw new InvalidArgumentError("It must not be empty.");
  return text;
}

function timeOption(name: string, description: string): Option {
  return new Option(`--${name} <time>`, description).argParser((text) => {
    const agoMs = /^\d.*[a-z]$/.test(text) ? parseDuration(text) : null;
    const ms = agoMs === null ? parseZonedTime(text) : Math.floor(Date.now() - agoMs);
    if (ms !== null && ms >= 0) return ms;
    throw new InvalidArgumentError(
      "It must be a time with a zone, such as 2027-01-31T08:00Z, or a duration before now, such as 90m.",
    );
  });
}

/**
 * Adds the flags that make sense for tasks in `states`.
 * @param stateOption absent if the command handles only one stage
 */
export function addFilter(command: Command, states: readonly TaskState[], stateOption?: Option): Command {
  const stages = stagesOf(states);
  const hasFinished = states.some((state) => !UNFINISHED.includes(state));
  const options = [
    stateOption,
    states === STATES && new Option("--unfinished", "only blocked, waiting and running tasks").conflicts("state"),
    states === STATES && new Option("--include-failed", "with --unfinished: failed tasks too").conflicts("state"),
    stateOption && new Option("--stage <stage>", "only tasks in this stage").choices(stages),
    new Option("--prefix <text>", "only IDs that start with this text"),
    new Option("--limit-key <key>", "only tasks that were submitted with this key").argParser(nonEmpty),
    labelOption("only tasks with this label"),
    timeOption("submitted-after", "only tasks submitted at or after this time"),
    timeOption("submitted-before", "only tasks submitted before this time"),
    hasFinished && timeOption("finished-after", "only tasks that finished at or after this time"),
    hasFinished && timeOption("finished-before", "only tasks that finished before this time"),
    new Option("--step <name>", "only tasks with a step, sleep, receive or call of this name").argParser(nonEmpty),
    new Option("--step-state <state>", "that step is in this state").choices(["waiting", "done", "failed", "timedOut"]),
    timeOption("step-finished-after", "that step finished at or after this time"),
    timeOption("step-finished-before", "that step finished before this time"),
    new Option("--limit <number>", "maximum number of tasks (default: all)").argParser(wholeNumber(1)),
  ];
  for (const option of options) if (option) command.addOption(option.helpGroup(HEADING));
  return command;
}

/** Returns the filter's flags that are on the command line. */
export function givenFilterFlags(command: Command): string[] {
  return command.options
    .filter((option) => option.helpGroupHeading === HEADING && option.attributeName() in command.opts())
    .map((option) => `--${option.name()}`);
}

/** Whether the command selects by key, label, time or step, which can take long between matches. */
export function isSearch(command: Command): boolean {
  return givenFilterFlags(command).some((flag) => !["--state", "--stage", "--prefix", "--limit"].includes(flag));
}

/** A filter that is ignored could change a task that the user meant to exclude. */
export function refuseFilter(flags: readonly string[], source: string): void {
  if (flags.length > 0)
    throw usageError(`${flags[0]} needs --all instead of ${source}: omit it to select only the given tasks`);
}

/** An unset shell variable in place of the type must not extend a change to every task. */
export function requireTypeOrOwner(command: Command, type: string | undefined): void {
  const { label, limitKey } = command.opts<FilterFlags>();
  if ((type ?? label ?? limitKey) === undefined)
    throw usageError("give a task type, or select tasks of all types with --label or --limit-key");
}

export function selectionOf(command: Command, defaultStep?: string): Selection {
  const flags = command.opts<FilterFlags>();
  const { stage, prefix, limit, submittedAfter, submittedBefore, finishedAfter, finishedBefore } = flags;
  const name = flags.step ?? defaultStep;
  const ofStep = withoutUndefined({
    state: flags.stepState,
    finishedAfter: flags.stepFinishedAfter,
    finishedBefore: flags.stepFinishedBefore,
  });
  const stepFlag = givenFilterFlags(command).find((flag) => flag.startsWith("--step-"));
  if (name === undefined && stepFlag !== undefined) throw usageError(`${stepFlag} needs --step`);
  return withoutUndefined({
    state: flags.unfinished === true ? (flags.includeFailed ? REPAIRABLE : UNFINISHED) : flags.state,
    stage,
    prefix,
    key: flags.limitKey,
    labels: flags.label,
    submittedAfter,
    submittedBefore,
    finishedAfter,
    finishedBefore,
    step: name === undefined ? undefined : { name, ...ofStep },
    limit,
  });
}
