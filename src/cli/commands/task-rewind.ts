/** Implements `quorate task rewind` and `quorate task wake`, which make unfinished workflows run the deployed code. */

import { type Command, Option } from "commander";
import type { TaskHandle, TaskRewindOptions, TaskType } from "../../core.ts";
import { invalidArgument } from "../../shared/arguments/check.ts";
import { readable } from "../../work/display.ts";
import { addClientOptions } from "../client-options.ts";
import { usageError } from "../failure.ts";
import type { JsonObject } from "../format/json.ts";
import { type Terminal, warn } from "../terminal.ts";
import { addTargets, forEachTask, type TaskLine, targetsOf } from "./each-task.ts";
import { setHelp } from "./help.ts";
import { ScanReport } from "./scan-report.ts";
import { withTaskAdvice } from "./task-advice.ts";
import { addFilter, nonEmpty, REPAIRABLE, type Selection, selectionOf, UNFINISHED } from "./task-filter.ts";
import { addStepChoice, type StepChoice } from "./task-step.ts";
import { escapeText, jsonText, statesOption, withoutUndefined } from "./work-arguments.ts";

interface RewindFlags
  extends StepChoice,
    Pick<TaskRewindOptions, "messages" | "sleeps" | "id" | "dryRun" | "includeFailed"> {
  readonly from: string;
  readonly all?: boolean;
  readonly stdin?: boolean;
}

/** Keeps the line of a long workflow readable. JSON output has the whole lists. */
const MAX_LISTED = 20;

export function addRewind(task: Command, terminal: Terminal): void {
  const command = addTargets(task.command("rewind").summary("take workflows back to a step"));
  addStepChoice(command.requiredOption("--from <step>", "name of the first step to repeat (required)", nonEmpty))
    .addOption(
      new Option("--messages <choice>", "keep messages such as approvals, or wait for new ones (required)")
        .choices(["keep", "discard"])
        .makeOptionMandatory(),
    )
    .addOption(
      new Option("--sleeps <choice>", "start sleeps again, or keep their due times (default: restart)").choices([
        "restart",
        "keep",
      ]),
    )
    .option("--id <rewind-id>", "a task is rewound only once for each ID; required with --all and --stdin", nonEmpty)
    .option("--include-failed", "also rewind failed tasks, which reopens them")
    .option("--dry-run", "print what would repeat, and change nothing");
  addFilter(command, REPAIRABLE, statesOption("only tasks in this state", REPAIRABLE));
  setHelp(
    command,
    "Take unfinished tasks back to a step. It and the later steps run again with new idempotency keys, so their side effects happen again. If that step has failed, it keeps its key. With --all, --step defaults to the step of --from.",
    [
      "quorate task rewind order 17 --from quote --messages discard --dry-run",
      "quorate task rewind order --stdin --from quote --messages discard --id incident-42 < ids.txt",
      "quorate task rewind order --all --limit-key acme --from quote --messages keep --id incident-43",
    ],
  );
  addClientOptions(command).action(async (type: string, taskId: string | undefined, flags: RewindFlags) => {
    const { from: name, occurrence, kind, messages, sleeps, id, dryRun, includeFailed } = flags;
    if ((flags.all || flags.stdin) && id === undefined && !dryRun)
      throw usageError("--all and --stdin need --id, such as --id incident-42, so that repeating the command is safe");
    const from = { name, ...withoutUndefined({ occurrence, kind }) };
    const options = { from, messages, ...withoutUndefined({ sleeps, id, dryRun, includeFailed }) };
    const given = selectionOf(command, name);
    if (!includeFailed && [given.state, given.stage].flat().includes("failed"))
      throw usageError("failed tasks are rewound only with --include-failed");
    const filter = { state: includeFailed ? REPAIRABLE : UNFINISHED, ...given };
    const targets = await targetsOf(terminal, command, taskId, filter);
    await withTaskAdvice(terminal, command, async (context) => {
      const tasks = context.q.tasks.type(type);
      if (flags.all && !includeFailed) await warnOfFailed(terminal, tasks, given);
      await forEachTask(context, tasks, targets, {
        headers: ["OUTCOME", "EFFECT"],
        run: (handle) => rewind(handle, options),
      });
    });
  });
}

async function warnOfFailed(terminal: Terminal, tasks: TaskType<unknown, unknown>, filter: Selection): Promise<void> {
  if ((filter.state ?? filter.stage) !== undefined) return;
  using report = new ScanReport(terminal, () => "no failed task found");
  const count = await tasks.count({ ...filter, state: "failed", limit: 1, onProgress: report.onProgress });
  report.clear();
  if (count > 0) warn(terminal, "failed tasks match too, and are left out: add --include-failed to rewind them");
}

async function rewind(handle: TaskHandle<unknown>, options: TaskRewindOptions): Promise<TaskLine> {
  const result = await handle.rewind(options);
  const { outcome, steps, messages, children } = result;
  const task = `task ${jsonText(handle.id)}`;
  if (outcome === "cancelling") throw invalidArgument(`${task} is being cancelled, so it cannot be rewound`);
  if (outcome === "finished")
    throw invalidArgument(
      `${task} has finished, so it cannot be rewound${options.includeFailed ? "" : "; if it has failed, add --include-failed"}`,
    );
  const effects = {
    repeats: steps.map(
      ({ kind, name, occurrence }) => `${kind} ${jsonText(name)}${occurrence > 1 ? ` #${occurrence}` : ""}`,
    ),
    [`${options.messages}s`]: messages.map(({ name }) => `message ${jsonText(name)}`),
    cancels: children.map(({ type, id }) => `child ${type}=${id}`),
  };
  const clauses = Object.entries(effects).flatMap(([verb, items]) => {
    const more = items.length > MAX_LISTED ? ` and ${items.length - MAX_LISTED} more` : "";
    return items.length === 0 ? [] : [`${verb} ${items.slice(0, MAX_LISTED).join(", ")}${more}`];
  });
  const dryRun = options.dryRun === true;
  return {
    outcome: dryRun && outcome === "rewound" ? "would be rewound" : outcome,
    cells: [escapeText(clauses.join("; "))],
    json: { dryRun, ...(readable(result) as JsonObject) },
  };
}

export function addWake(task: Command, terminal: Terminal): void {
  const command = addTargets(task.command("wake").summary("replay suspended workflows now"));
  addFilter(command, ["waiting"]);
  setHelp(
    command,
    "Make suspended tasks replay on the deployed code now. No wait ends, and no finished step repeats.",
    ["quorate task wake order 17", "quorate task wake order --all --step approval --step-state waiting"],
  );
  addClientOptions(command).action(async (type: string, id: string | undefined) => {
    const targets = await targetsOf(terminal, command, id, { ...selectionOf(command), stage: "suspended" });
    await withTaskAdvice(terminal, command, (context) =>
      forEachTask(context, context.q.tasks.type(type), targets, {
        headers: ["OUTCOME"],
        run: async (handle) => {
          const woken = await handle.wake();
          return { outcome: woken ? "woken" : "not suspended", cells: [], json: { woken } };
        },
      }),
    );
  });
}
