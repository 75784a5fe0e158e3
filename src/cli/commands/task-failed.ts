/** Implements `quorate task retry` and `quorate task remove`, which act on failed tasks. */
import type { Command } from "commander";
import { invalidArgument } from "../../shared/arguments/check.ts";
import { addClientOptions, withQuorate } from "../client-options.ts";
import { usageError } from "../failure.ts";
import { table } from "../format/table.ts";
import { wholeNumber } from "../parse-arguments.ts";
import type { Terminal } from "../terminal.ts";
import { setHelp } from "./help.ts";
import { escapeText, jsonText, tabSeparated } from "./work-arguments.ts";

interface Selection {
  readonly all?: boolean;
  readonly prefix?: string;
  readonly limit?: number;
}

const ACTIONS = [
  { action: "retry", done: "retried", description: "Queue failed tasks again, with their original IDs and input." },
  { action: "remove", done: "removed", description: "Delete failed tasks, which frees their IDs." },
] as const;

export function addRetryAndRemove(task: Command, terminal: Terminal): void {
  for (const { action, done, description } of ACTIONS) {
    const command = task
      .command(action)
      .summary(`${action} failed tasks`)
      .argument("<type>", "task type")
      .argument("[id]", "task ID")
      .option("--all", "every failed task of the type")
      .option("--prefix <text>", "with --all: only IDs that start with this text")
      .option("--limit <number>", "with --all: maximum number of tasks (default: no limit)", wholeNumber(1));
    setHelp(command, description, [`quorate task ${action} resize 17`, `quorate task ${action} resize --all`]);
    addClientOptions(command).action(
      (type: string, id: string | undefined, { all = false, prefix, limit }: Selection) => {
        if (all === (id !== undefined)) throw usageError("give either a task ID or --all");
        const filter = { ...(prefix === undefined ? {} : { prefix }), ...(limit === undefined ? {} : { limit }) };
        if (!all && Object.keys(filter).length > 0)
          throw usageError("--prefix and --limit need --all instead of a task ID");
        return withQuorate(terminal, command, {}, async ({ q, print, call }) => {
          const tasks = q.tasks.type(type);
          const count =
            id === undefined ? await tasks[`${action}Failed`](filter) : Number(await tasks.handle(id)[action](call));
          if (id !== undefined && count === 0) {
            const { state } = await tasks.handle(id).status(call);
            throw invalidArgument(`task ${jsonText(id)} is ${state}: only failed tasks can be ${done}`);
          }
          print({
            plain: () => tabSeparated([[`${count} ${done}`]]),
            table: () => table(["TYPE", done.toUpperCase()], [[escapeText(type), String(count)]]),
            json: () => ({ type, [done]: count }),
          });
        });
      },
    );
  }
}
