/**
 * On generated graphs of parents, groups and dependencies, each bulk action of the library, the CLI and the dashboard
 * leaves the same states, for root and for a role that may use only the selected types. Each run has its own types.
 */
import assert from "node:assert/strict";
import { Readable } from "node:stream";
import { after, before, test } from "node:test";
import * as fc from "fast-check";
import { run } from "../../../src/cli/program.ts";
import { prefixRange } from "../../../src/client/kv/requests.ts";
import { connect, NonRetryableError } from "../../../src/index.ts";
import { Auth } from "../../../src/shared/wire/gen/etcdserverpb/auth_pb.ts";
import { ClusterUnderTest } from "../../support/cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { fromDashboard } from "./shown-selection.ts";

const PATIENT = { timeoutMs: 120_000 };
const WAIT = { withinMs: 120_000 };
const UNFINISHED = ["blocked", "waiting", "running"];
const READ_WRITE = 2;

/** A task with its type, what it does, and earlier tasks on which it depends. */
const NODE = fc.record({
  type: fc.constantFrom("a", "b"),
  kind: fc.constantFrom("leaf", "parent", "group"),
  childType: fc.constantFrom("a", "b"),
  after: fc.array(fc.nat(), { maxLength: 2 }),
  key: fc.constantFrom(undefined, "k"),
});
const [SEED, COUNT] = [Number(process.env["SEED"] ?? 7), Number(process.env["RUNS"] ?? 1)];
const GRAPHS = await fc.sample(fc.array(NODE, { minLength: 8, maxLength: 8 }), { seed: SEED, numRuns: COUNT });

let cluster;
const clients = {};
before(async () => {
  cluster = await ClusterUnderTest.start({ size: 1, target: "quorate" });
  const { client } = cluster.member(0);
  for (const [name, prefixes] of Object.entries({ root: [], limited: ["task/limited/", "session/"] })) {
    await client.call(Auth.method.roleAdd, { name }, PATIENT);
    await client.call(Auth.method.userAdd, { name, password: "secret" }, PATIENT);
    await client.call(Auth.method.userGrantRole, { user: name, role: name }, PATIENT);
    for (const { key, rangeEnd } of prefixes.map(prefixRange)) {
      const perm = { permType: READ_WRITE, key: Buffer.from(key), rangeEnd: Buffer.from(rangeEnd) };
      await client.call(Auth.method.roleGrantPermission, { name, perm }, PATIENT);
    }
  }
  await client.call(Auth.method.authEnable, {}, PATIENT);
  const options = { ...PATIENT, connectTimeoutMs: 120_000, sessionTtlMs: 120_000 };
  for (const name of ["root", "limited"])
    clients[name] = await connect(cluster.endpoints, { ...options, user: { name, password: "secret" } });
});
after(async () => {
  await Promise.all(Object.values(clients).map((q) => q.close()));
  await cluster?.stop();
});

async function cli(user: string, ...args: string[]): Promise<number> {
  const env = {
    QUORATE_ENDPOINTS: cluster.endpoints.join(),
    QUORATE_DIAL_TIMEOUT: "2m",
    QUORATE_COMMAND_TIMEOUT: "2m",
  };
  let [output, errors] = ["", ""];
  const out = (text) => void (output += Buffer.from(text));
  const terminal = { env, stdin: Readable.from([]), isTTY: false, out, err: (text) => void (errors += text) };
  assert.equal(await run(["task", ...args, "--all", "--user", `${user}:secret`], terminal), 0, errors);
  return Number.parseInt(output, 10);
}

/** `retryFailed()` covers one type, so a dependant in another has to wait for the next round. */
async function inRounds(types, retry): Promise<void> {
  for (let count = 1; count > 0;) {
    count = 0;
    for (const type of types) count += await retry(type);
  }
}

const states = (...names) => names.flatMap((name) => ["--state", name]);
const FRONT_ENDS = {
  library: {
    cancel: ({ q, id }) => q.tasks.cancelAll({ labels: { run: id }, state: UNFINISHED }),
    retry: ({ q, id, types }) => inRounds(types, (type) => q.tasks.type(type).retryFailed({ labels: { run: id } })),
    remove: ({ q, id }) => q.tasks.purge({ labels: { run: id }, state: ["done", "failed"] }),
  },
  cli: {
    cancel: ({ user, id }) => cli(user, "cancel", "--label", `run=${id}`, ...states(...UNFINISHED)),
    retry: ({ user, id, types }) => inRounds(types, (type) => cli(user, "retry", type, "--label", `run=${id}`)),
    remove: ({ user, id }) => cli(user, "purge", "--label", `run=${id}`, ...states("done", "failed")),
  },
  dashboard: Object.fromEntries(
    ["cancel", "retry", "remove"].map((operation) => [
      operation,
      ({ q, id, types }) => fromDashboard(q, types, operation, { labels: `run=${id}` }),
    ]),
  ),
};

/** Returns the final states of the graph's tasks and their children, and the cleanups that have run. */
async function outcomeOf(graph, operation: string, user: string, frontEnd: string, id: string) {
  const { root } = clients;
  const typeOf = (name) => root.tasks.type(`${user}/${id}/${name}`);
  const types = ["a", "b"].map((name) => typeOf(name).name);
  const cleanups = new Set<string>();
  let isBroken = true;
  const handler = async ({ name, kind, childType }, task) => {
    task.onCancel("undo", () => void cleanups.add(name));
    const child = (suffix) => ({ name: name + suffix, kind: "leaf" });
    if (kind === "parent") return await task.call("child", typeOf(childType), child("c"));
    if (kind === "group") {
      const group = task.group("members", typeOf(childType));
      await group.add("all", () => ["m", "n"].map((suffix) => ({ input: child(suffix) })));
      return await group.settled();
    }
    if (operation === "cancel" && name !== "other") await task.receive("never");
    if (isBroken) throw new NonRetryableError("broken");
    return null;
  };
  await using workers = new AsyncDisposableStack();
  for (const type of types) workers.use(root.tasks.define(type, handler).start()).on("failed", () => undefined);
  const handles = [];
  for (const [at, { type, kind, childType, after: picks, key }] of graph.entries()) {
    const dependencies = at < 3 ? [] : [...new Set(picks.map((pick) => handles[pick % at]))];
    const options = { id: `${(at * 5) % 8}`, labels: { run: id }, after: dependencies, ...(key && { key }) };
    handles.push(await typeOf(type).submit({ name: `${at}`, kind, childType }, options));
  }
  // No action may touch it.
  await typeOf("a").submit({ name: "other", kind: "leaf" }, { id: "other" });
  const read = async () => {
    const pages = await Promise.all(types.map((type) => root.tasks.type(type).page({ limit: 100, details: true })));
    return pages.flatMap(({ tasks }) => tasks);
  };
  const untilQuiet = (stages) =>
    eventually(
      "the tasks are at rest",
      async () => {
        const [first, second] = [await read(), await read()];
        assert.deepEqual(
          first.filter(({ stage }) => !stages.includes(stage)),
          [],
        );
        assert.deepEqual(
          first.map(({ stage }) => stage),
          second.map(({ stage }) => stage),
        );
        return second;
      },
      WAIT,
    );
  await untilQuiet(operation === "cancel" ? ["suspended", "blockedByDependencies", "failed"] : ["done", "failed"]);
  isBroken = false;
  await FRONT_ENDS[frontEnd][operation]({ q: clients[user], user, id, types });
  const tasks = await untilQuiet(["done", "failed", "cancelled"]);
  const inputs = await Promise.all(
    tasks.map((task) => root.tasks.type(task.type).handle(task.id).status({ details: true })),
  );
  return { states: inputs.map(({ input, state }) => `${input.name} ${state}`).sort(), cleanups: [...cleanups].sort() };
}

const EXPECTED = { cancel: "cancelled", retry: "done", remove: "nothing" };

for (const [number, graph] of GRAPHS.entries()) {
  for (const [operation, expected] of Object.entries(EXPECTED)) {
    test(`graph ${number} of seed ${SEED}: ${operation} leaves the same states everywhere`, async () => {
      const runs = ["root", "limited"].flatMap((user) => Object.keys(FRONT_ENDS).map((frontEnd) => [user, frontEnd]));
      const outcomes = await Promise.all(
        runs.map(([user, frontEnd]) =>
          outcomeOf(graph, operation, user, frontEnd, `${number}-${operation}-${user}-${frontEnd}`),
        ),
      );
      for (const [at, outcome] of outcomes.entries()) assert.deepEqual(outcome, outcomes[0], runs[at].join(" "));
      const { states: found } = outcomes[0];
      assert.deepEqual(
        found.filter((line) => !line.endsWith(expected)),
        ["other failed"],
      );
      assert.ok(operation === "remove" || found.length > graph.length + 1, "the graph has no child");
    });
  }
}
