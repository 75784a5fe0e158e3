/** Defines the route that lists worker processes. */

import type { WorkerInfo } from "../../../index.ts";
import { readWorkers } from "../../../work/operations.ts";
import { type Context, type Query, query } from "../route.ts";
import { NAME_FILTER, type NameFilter, pageByName, type Rows } from "./work-lists.ts";

type Load = Pick<WorkerInfo, "running" | "concurrency">;

export interface WorkerRow extends Load, Pick<WorkerInfo, "session" | "host" | "pid" | "startedAt" | "lastSeenAt"> {
  /** Orders the rows. */
  readonly name: string;
  /** The task types and queues that the process works on. */
  readonly work: readonly (Load & Pick<WorkerInfo, "kind" | "name" | "unavailable">)[];
}

/** Has one row for each client. The search matches a host, a process ID, a task type or a queue. */
export const listWorkers: Query<NameFilter, Rows<WorkerRow>> = query(
  NAME_FILTER,
  async ({ search = "", after = "" }, context) => {
    const matches = ({ host, pid, work }: WorkerRow): boolean =>
      [host ?? "", String(pid ?? ""), ...work.map(({ name }) => name)].some((text) =>
        text.toLowerCase().includes(search.toLowerCase()),
      );
    const rows = new Map((await workerRows(context)).filter(matches).map((row) => [row.name, row]));
    return await pageByName(rows.keys(), { after }, (name) => rows.get(name) as WorkerRow);
  },
);

async function workerRows(context: Context): Promise<WorkerRow[]> {
  const sessions = Map.groupBy(await readWorkers(context), ({ session }) => session);
  return [...sessions.values()].map((workers) => {
    const { session, host, pid, startedAt, lastSeenAt } = workers[0] as WorkerInfo;
    const work = [...Map.groupBy(workers, ({ kind, name }) => `${kind} ${name}`).values()].map((same) => {
      const { kind, name } = same[0] as WorkerInfo;
      const unavailable = same.find((worker) => worker.unavailable)?.unavailable;
      return { kind, name, ...loadOf(same), ...(unavailable && { unavailable }) };
    });
    const name = `${host ?? "~"} ${String(pid).padStart(10)} ${session}`;
    return { name, session, host, pid, startedAt, lastSeenAt, work, ...loadOf(workers) };
  });
}

function loadOf(workers: readonly Load[]): Load {
  const sum = (field: keyof Load): number => workers.reduce((total, worker) => total + worker[field], 0);
  return { running: sum("running"), concurrency: sum("concurrency") };
}
