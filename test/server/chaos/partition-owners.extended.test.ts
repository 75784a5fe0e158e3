/** `q.partitions()` in real processes (`partition-owner.ts`) that join, stop, crash and pause while they write. */
import assert from "node:assert/strict";
import { fork } from "node:child_process";
import { once } from "node:events";
import { test } from "node:test";
import { connect as connectPostgres } from "../../../src/backends/postgres/index.ts";
import { connect } from "../../../src/index.ts";
import { ClusterUnderTest } from "../../support/cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";

const COUNT = 12;
const PARTITIONS = Array.from({ length: COUNT }, (_, partition) => partition);
const OPTIONS = { connectTimeoutMs: 60_000, timeoutMs: 60_000 };
const WAIT = { withinMs: 30_000 };
const timeout = 600_000;

/** Finds the write of `kind` that a handler made, given another of its writes. */
function find(writes, { partition, fence }, kind) {
  return writes.find((write) => write.partition === partition && write.fence === fence && write.kind === kind);
}

/** Returns the handlers that handed over their partitions, and those that lost them. */
async function runOwners(q, url) {
  await using cleanup = new AsyncDisposableStack();
  const rooms = q.partitions("rooms", { count: COUNT });
  const keys = new Map(Array.from({ length: 200 }, (_, n) => [rooms.partitionOf(`room-${n}`), `room-${n}`]));
  const reports = [];
  let handlers = [];

  function start(name) {
    const child = fork(new URL("partition-owner.ts", import.meta.url), [url, name, String(COUNT)], { execArgv: [] });
    const exited = once(child, "exit");
    child.on("message", (report) => reports.push(report));
    cleanup.defer(async () => {
      child.kill("SIGKILL");
      await exited;
    });
    return Object.assign(child, { exited });
  }

  /** Waits until `names` have equal shares and `ownerOf()` agrees. Returns the handlers that were replaced. */
  async function settle(...names) {
    const before = handlers;
    const check = async () => {
      const owners = await Promise.all(PARTITIONS.map((partition) => rooms.ownerOf(keys.get(partition))));
      for (const name of names)
        assert.equal(owners.filter((owner) => owner?.value === name).length, COUNT / names.length, `${name}'s share`);
      return owners.map(({ partition, fence, value }) => {
        const started = find(reports, { partition, fence: Number(fence) }, "start");
        assert.equal(started?.name, value);
        return started;
      });
    };
    handlers = await eventually(`${names.join(", ")} share the partitions`, check, WAIT);
    return before.filter((handler) => !handlers.includes(handler));
  }
  const namesOf = (replaced) => replaced.map(({ name }) => name).sort((x, y) => x.localeCompare(y));

  const [a, b, c] = ["a", "b", "c"].map(start);
  await settle("a", "b", "c");

  const d = start("d");
  const moved = await settle("a", "b", "c", "d");
  assert.deepEqual(namesOf(moved), ["a", "b", "c"]);

  a.kill("SIGTERM");
  assert.deepEqual(await a.exited, [0, null]);
  const stopped = await settle("b", "c", "d");
  assert.deepEqual(namesOf(stopped), Array(3).fill("a"));

  b.kill("SIGKILL");
  const killed = await settle("c", "d");
  assert.deepEqual(namesOf(killed), Array(4).fill("b"));

  c.send("SIGSTOP during a write");
  const paused = await settle("d");
  assert.deepEqual(namesOf(paused), Array(6).fill("c"));

  c.kill("SIGCONT");
  for (const handler of paused) {
    const outcomes = await eventually("c tries to save", () => find(reports, handler, "save").outcomes, WAIT);
    for (const outcome of outcomes) assert.match(outcome, /^(FENCED|SESSION_LOST)$/);
  }
  const returned = await settle("c", "d");
  assert.deepEqual(namesOf(returned), Array(6).fill("d"));

  for (const child of [c, d]) child.kill("SIGTERM");
  for (const child of [c, d]) assert.deepEqual(await child.exited, [0, null]);
  return { handedOver: [...moved, ...stopped, ...returned, ...handlers], lost: [...killed, ...paused] };
}

/** @param writes in the order in which they took effect */
function checkWrites(writes, { handedOver, lost }) {
  for (const [partition, ordered] of Map.groupBy(writes, (write) => write.partition)) {
    const fences = ordered.map(({ fence }) => fence);
    const rising = fences.toSorted((x, y) => x - y);
    assert.deepEqual(fences, rising, `a former owner of partition ${partition} wrote after its successor`);
  }
  const kindsOf = (handler) => ["start", "save"].filter((kind) => find(writes, handler, kind));
  for (const handler of handedOver) assert.deepEqual(kindsOf(handler), ["start", "save"]);
  for (const handler of lost) assert.deepEqual(kindsOf(handler), ["start"]);
}

async function storedWrites(q) {
  const entries = await Array.fromAsync(q.kv.range({ prefix: "writes/" }));
  return entries.sort((x, y) => Number(x.revision - y.revision)).map(({ value }) => JSON.parse(value));
}

test("on a cluster, owners save in a handover, and former owners cannot write", { timeout }, async (t) => {
  const cluster = await ClusterUnderTest.start();
  t.after(() => cluster.stop());
  await using q = await connect(cluster.endpoints, OPTIONS);
  const handlers = await runOwners(q, cluster.endpoints.join(","));
  checkWrites(await storedWrites(q), handlers);
});

test("on PostgreSQL, that also holds for guarded SQL", { timeout, skip: missing(POSTGRES) }, async (t) => {
  const server = await PostgresServer.start();
  t.after(() => server.stop());
  await server.query("CREATE TABLE writes (id int GENERATED ALWAYS AS IDENTITY, record jsonb)");
  await using q = await connectPostgres(server.connectionString, OPTIONS);
  const handlers = await runOwners(q, server.connectionString);
  checkWrites(await storedWrites(q), handlers);
  const rows = (await server.query("SELECT record FROM writes ORDER BY id")).map(({ record }) => record);
  checkWrites(rows, handlers);
});
