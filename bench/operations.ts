/**
 * Measures an operator's actions through the library, the CLI, the HTTP API and the dashboard's API, on one member.
 * The CPU time is that of the clients and the member. That of the CLI includes its start, which the first row shows.
 *
 *   npm run bench -- operations [--tasks 1000,10000] [--only cancel,retry,remove,purge,wake,rewind,erase,followers,group,status,collect]
 */
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import type { Matches } from "../src/dashboard/server/routes/task-matches.ts";
import { serveDashboard } from "../src/dashboard/server/server.ts";
import { taskApi } from "../src/integrations/http/index.ts";
import { batchesFor } from "../src/shared/task-order/batches.ts";
import type { BulkOperation } from "../src/work/operations.ts";
import { quorate } from "../test/cli/command.ts";
import { caller, NOW } from "../test/integrations/dashboard/fixture.ts";
import { exitWithUsageError, parseIntegerOption } from "./command-line.ts";
import { cpuMsOfExitedChildren } from "./cpu-time.ts";
import { describeEnvironment } from "./environment.ts";
import { connectTo } from "./steps/connect.ts";
import { startMember } from "./steps/stores.ts";
import { markdownTable } from "./table.ts";

type Act = (type: string, size: number) => Promise<unknown>;

interface Action {
  readonly prepare: Act;
  /** By interface. One that lacks the action is left out. */
  readonly through: Readonly<Record<string, Act>>;
  /** Returns once the action has had its whole effect. */
  readonly finish?: Act;
}

/** As in the dashboard's pages. */
const BATCH = 50;

const { values } = parseArgs({
  options: { tasks: { type: "string", default: "1000,10000" }, only: { type: "string" } },
});
const sizes = values.tasks.split(",").map((text) => parseIntegerOption("tasks", text, 10));

await using member = await startMember();
await using q = await connectTo(member.address);
const server = await serveDashboard({ host: "127.0.0.1", port: 0 }, { endpoints: [member.address] });
const dashboard = caller(server.url);

const idsUpTo = (size: number): string[] => Array.from({ length: size }, (_, at) => `${at}`);
const submit: Act = (type, size) =>
  q.tasks.type(type).submitAll(idsUpTo(size).map((id) => ({ id, input: id, labels: { customer: type } })));

async function untilCount(type: string, state: "waiting" | "failed" | "cancelled", count: number): Promise<void> {
  while ((await q.tasks.type(type).count({ state })) !== count) await sleep(250);
}

async function fail(type: string, size: number): Promise<void> {
  await submit(type, size);
  const tasks = q.tasks.define(type, () => Promise.reject(new Error("refused")), { attempts: 1 });
  await using _worker = tasks.start({ concurrency: 64 }).on("failed", () => {});
  await untilCount(type, "failed", size);
}

/** The type's workers store its settings, from which other clients learn of the follower. */
async function submitFollowed(type: string, size: number): Promise<void> {
  const cancelled = q.tasks.define(`${type}-follower`, (_: unknown) => {});
  const worker = q.tasks.define(type, () => {}, { whenEnded: { cancelled } }).start();
  await q.tasks.type(type).pause();
  await submit(type, size);
  workers.use(worker);
}

async function startGroup(type: string, size: number): Promise<void> {
  const rows = q.tasks.type<string, void>(`${type}-row`);
  // The workers of the members cancel them.
  await rows.pause();
  workers.use(rows.work(() => {}));
  const parent = q.tasks.define(type, async (_: null, task) => {
    const group = task.group("rows", rows);
    await group.add("all", () => idsUpTo(size).map((input) => ({ input })));
    await group.settled();
  });
  workers.use(parent.start());
  await parent.submit(null, { id: "0" });
  await untilCount(`${type}-row`, "waiting", size);
}

/** The worker stops before the action, so that the replays are not measured. */
async function suspend(type: string, size: number): Promise<void> {
  await submit(type, size);
  const tasks = q.tasks.define(type, async (_: unknown, task) => {
    await task.step("quote", () => 1);
    await task.sleep("wait", 3_600_000);
  });
  await using _worker = tasks.start({ concurrency: 64 });
  while ((await q.tasks.type(type).count({ stage: "suspended" })) !== size) await sleep(250);
}

/** For an interface that changes one task in each call. */
async function inBatches(ids: readonly string[], change: (id: string) => Promise<unknown>): Promise<void> {
  for (let at = 0; at < ids.length; at += BATCH) await Promise.all(ids.slice(at, at + BATCH).map(change));
}

const collect: Act = (type) =>
  q.tasks.type(type).submit(["x"], { debounce: { key: "k", windowMs: 3_600_000, collect: { maxItems: 1_000 } } });

async function cli(...args: string[]): Promise<void> {
  const { code, stderr } = await quorate(["task", ...args, "--endpoints", member.address]);
  assert.equal(code, 0, stderr);
}

async function http(type: string, method: string, paths: readonly string[]): Promise<void> {
  await using api = taskApi({ types: [q.tasks.define(type, () => {})], authorize: () => true });
  const headers = { "content-type": "application/json" };
  const send = async (path: string): Promise<void> => {
    const response = await api.fetch(new Request(`http://localhost/tasks/${type}/${path}`, { method, headers }));
    assert.ok(response.ok, await response.text());
  };
  await inBatches(paths, send);
}

/** Makes the requests of the action on all tasks that match a filter. */
async function changeMatches(type: string, operation: BulkOperation): Promise<void> {
  const found = new Map<string, Matches["tasks"][number] & { type: string }>();
  for (let cursor: string | null | undefined; cursor !== null;) {
    const page = await dashboard("findTasks", { type, ...(cursor !== undefined && { cursor }) });
    for (const task of page.tasks) found.set(task.id, { ...task, type });
    cursor = page.cursor;
  }
  for (const batch of await batchesFor((request) => dashboard("getTaskLinks", request), operation, [
    ...found.values(),
  ])) {
    const tasks = batch.map(({ id, state, asOf }) => ({ id, state, asOf }));
    await dashboard("changeTasks", { type, operation, tasks });
  }
}

const cancelling: Action["through"] = {
  library: (type) => q.tasks.type(type).cancelAll({ state: "waiting" }),
  CLI: (type) => cli("cancel", type, "--all", "--state", "waiting"),
  HTTP: (type, size) =>
    http(
      type,
      "POST",
      idsUpTo(size).map((id) => `${id}/cancel`),
    ),
  dashboard: (type) => changeMatches(type, "cancel"),
};

const actions: Readonly<Record<string, Action>> = {
  cancel: { prepare: submit, through: cancelling, finish: (type, size) => untilCount(type, "cancelled", size) },
  retry: {
    prepare: fail,
    through: {
      library: (type) => q.tasks.type(type).retryFailed(),
      CLI: (type) => cli("retry", type, "--all"),
      dashboard: (type) => changeMatches(type, "retry"),
    },
    finish: (type) => untilCount(type, "failed", 0),
  },
  remove: {
    prepare: fail,
    through: {
      library: (type) => q.tasks.type(type).removeFailed(),
      CLI: (type) => cli("remove", type, "--all"),
      dashboard: (type) => changeMatches(type, "remove"),
    },
    finish: (type) => untilCount(type, "failed", 0),
  },
  purge: {
    prepare: submit,
    through: {
      library: (type) => q.tasks.type(type).purge({ state: "waiting" }),
      CLI: (type) => cli("purge", type, "--all", "--state", "waiting"),
    },
    finish: (type) => untilCount(type, "waiting", 0),
  },
  wake: {
    prepare: suspend,
    through: {
      library: (type, size) => inBatches(idsUpTo(size), (id) => q.tasks.type(type).handle(id).wake()),
      CLI: (type) => cli("wake", type, "--all"),
      dashboard: (type) => changeMatches(type, "wake"),
    },
    finish: async (type) => assert.equal(await q.tasks.type(type).count({ stage: "suspended" }), 0),
  },
  rewind: {
    prepare: suspend,
    through: {
      library: (type, size) =>
        inBatches(idsUpTo(size), (id) =>
          q.tasks
            .type(type)
            .handle(id)
            .rewind({ from: { name: "quote" }, messages: "keep" }),
        ),
      CLI: (type) => cli("rewind", type, "--all", "--from", "quote", "--messages", "keep", "--id", "bench"),
    },
  },
  erase: {
    prepare: submit,
    through: {
      library: (customer) => q.tasks.erase({ labels: { customer } }),
      CLI: (customer) => cli("erase", "--label", `customer=${customer}`, "--all"),
    },
    finish: (type) => untilCount(type, "cancelled", 0),
  },
  followers: {
    prepare: submitFollowed,
    through: cancelling,
    finish: (type, size) => untilCount(`${type}-follower`, "waiting", size),
  },
  group: {
    prepare: startGroup,
    through: {
      library: (type) => q.tasks.type(type).handle("0").cancel(),
      CLI: (type) => cli("cancel", type, "0"),
      HTTP: (type) => http(type, "POST", ["0/cancel"]),
      async dashboard(type) {
        const { state } = await q.tasks.type(type).handle("0").status();
        await dashboard("changeTask", { ...NOW, type, id: "0", state, operation: "cancel" });
      },
    },
    finish: (type) => untilCount(`${type}-row`, "waiting", 0),
  },
  status: {
    prepare: startGroup,
    through: {
      library: (type) => q.tasks.type(type).handle("0").status({ details: true }),
      CLI: (type) => cli("status", type, "0"),
      HTTP: (type) => http(type, "GET", ["0"]),
      dashboard: (type) => dashboard("getTask", { type, id: "0" }),
    },
  },
  // Adds an item to a task that has a twentieth of `size`.
  collect: {
    prepare: (type, size) => Promise.all(idsUpTo(Math.ceil(size / 20)).map(() => collect(type, size))),
    through: {
      library: collect,
      CLI: (type) => cli("submit", type, '["x"]', "--debounce-key", "k", "--debounce", "1h", "--collect", "1000"),
    },
  },
};

async function totals(): Promise<number[]> {
  const metrics = await (await fetch(`http://${member.address}/metrics`)).text();
  const started = [...metrics.matchAll(/^grpc_server_started_total\{.*\} (\S+)$/gm)];
  const { user, system } = process.cpuUsage();
  const requests = started.reduce((sum, [, count]) => sum + Number(count), 0);
  return [(user + system) / 1_000 + cpuMsOfExitedChildren(), member.serverCpuMs(), requests];
}

async function costOf(run: () => Promise<unknown>): Promise<string[]> {
  const before = await totals();
  await run();
  return (await totals()).map((total, at) => Math.round(total - (before[at] ?? 0)).toLocaleString("en-US"));
}

const only = values.only?.split(",") ?? Object.keys(actions);
if (only.some((name) => !Object.hasOwn(actions, name)))
  exitWithUsageError(`--only is "${values.only}": use ${Object.keys(actions).join(", ")}`);
let workers = new AsyncDisposableStack();
console.log(describeEnvironment());
const rows = [["Action", "Interface", "Tasks", "Client CPU, ms", "Member CPU, ms", "Requests"]];
try {
  // The first command fills the compile cache.
  await cli("count", "none");
  rows.push(["count", "CLI", "0", ...(await costOf(() => cli("count", "none")))]);
  for (const [name, { prepare, through, finish }] of Object.entries(actions).filter(([name]) => only.includes(name))) {
    for (const [way, act] of Object.entries(through)) {
      for (const size of sizes) {
        const type = `${name}-${rows.length}`;
        await using _workers = (workers = new AsyncDisposableStack());
        await prepare(type, size);
        const cost = await costOf(() => act(type, size).then(() => finish?.(type, size)));
        rows.push([name, way, size.toLocaleString("en-US"), ...cost]);
        console.error(rows.at(-1)?.join("  "));
      }
    }
  }
} finally {
  console.log(markdownTable(rows));
  await server.close();
}
