/** Implements `quorate workers`, which lists the worker registry. */

import { type Command, Option } from "commander";
import type { Quorate } from "../../api/quorate.ts";
import type { WorkerInfo } from "../../core.ts";
import { addClientOptions, withQuorate } from "../client-options.ts";
import { table } from "../format/table.ts";
import type { Terminal } from "../terminal.ts";
import { setHelp } from "./help.ts";
import { escapeText, tabSeparated } from "./work-arguments.ts";

interface Selection {
  readonly type?: string;
  readonly queue?: string;
}

export function addWorkers(program: Command, terminal: Terminal): void {
  const command = program
    .command("workers")
    .option("--type <type>", "only the workers of this task type")
    .addOption(new Option("--queue <name>", "only the consumers of this queue").conflicts("type"));
  setHelp(
    command,
    "List the running task workers and queue consumers: kind, name, host, process ID, running handlers, concurrency, the time of the last contact, and the reason if a worker is unavailable.",
    ["quorate workers -w table", "quorate workers --type resize"],
  );
  addClientOptions(command).action((selection: Selection) =>
    withQuorate(terminal, command, {}, async ({ q, print }) => {
      const workers = await select(q, selection);
      const hasOutage = workers.some(({ unavailable }) => unavailable !== undefined);
      const rows = workers.map(({ kind, name, host, pid, running, concurrency, lastSeenAt, paused, unavailable }) => [
        kind,
        escapeText(name),
        escapeText(host ?? "-"),
        ...[pid ?? "-", running, paused ? "paused" : concurrency].map(String),
        new Date(lastSeenAt).toJSON(),
        ...(hasOutage ? [outageText(unavailable)] : []),
      ]);
      print({
        plain: () => tabSeparated(rows),
        table: () =>
          table(
            ["KIND", "NAME", "HOST", "PID", "RUNNING", "CONCURRENCY", "LAST SEEN", ...(hasOutage ? ["OUTAGE"] : [])],
            rows,
          ),
        json: () => ({
          workers: workers.map(({ unavailable, ...worker }) => ({
            ...worker,
            ...(unavailable && { unavailable: { ...unavailable } }),
          })),
        }),
      });
    }),
  );
}

function outageText(outage: WorkerInfo["unavailable"]): string {
  if (outage === undefined) return "-";
  return escapeText(`unavailable since ${new Date(outage.since).toJSON()} (${outage.code}): ${outage.message}`);
}

function select(q: Quorate, { type, queue }: Selection): Promise<WorkerInfo[]> {
  if (type !== undefined) return q.tasks.type(type).workers();
  return queue === undefined ? q.workers() : q.queue(queue).workers();
}
