/** The flag `--label`, and the text that shows a task's labels. */

import { InvalidArgumentError, Option } from "commander";
import type { TaskLabels } from "../../core.ts";
import { taskLabels } from "../../work/inputs.ts";
import { escapeText, jsonText } from "./work-arguments.ts";

export function labelOption(description: string): Option {
  return new Option("--label <name=value>", `${description}; repeatable`).argParser(addLabel);
}

function addLabel(text: string, previous: TaskLabels = {}): TaskLabels {
  // An empty value is most often an unset shell variable.
  const [, name, value] = /^([^=]+)=(.+)$/s.exec(text) ?? [];
  if (name === undefined || value === undefined)
    throw new InvalidArgumentError("It must be name=value, such as customer=c42.");
  if (Object.hasOwn(previous, name))
    throw new InvalidArgumentError(`A task has one value for each label: give ${jsonText(name)} once.`);
  try {
    return taskLabels({ ...previous, [name]: value }, "--label", "labels");
  } catch (error) {
    throw new InvalidArgumentError((error as Error).message);
  }
}

/** Returns `tenant=acme customer="Ada L"`. */
export function labelsText(labels: TaskLabels = {}): string {
  const pairs = Object.entries(labels).map(([name, text]) => `${name}=${/[\s"]/.test(text) ? jsonText(text) : text}`);
  return escapeText(pairs.join(" "));
}
