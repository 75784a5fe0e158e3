/** Repeatedly kills the processes that run sagas with `kill -9`, and checks that no money is lost or created. */
import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { after, before, describe, test } from "node:test";
import { fileURLToPath } from "node:url";
import { connect } from "../../../src/api/connect.ts";
import type { Quorate } from "../../../src/api/quorate.ts";
import { ClusterUnderTest } from "../../support/cluster.ts";

const workerScript = fileURLToPath(new URL("processes/worker.ts", import.meta.url));
const PROCESSES = 2;
const SAGAS = 40;
const KILLS = 4;
/** The number of step calls after which a worker is killed. */
const CALLS_BEFORE_KILL = 6;
const LONG_TIMEOUT = { timeoutMs: 240_000 };

describe("sagas whose worker processes are killed", { timeout: 600_000 }, () => {
  let cluster: ClusterUnderTest;
  let q: Quorate;
  const workers = new Set<ChildProcess>();
  let isFinished = false;

  before(async () => {
    cluster = await ClusterUnderTest.start();
    q = await connect(cluster.endpoints);
  });
  after(async () => {
    isFinished = true;
    for (const worker of workers) worker.kill("SIGKILL");
    await q?.close({ timeoutMs: 5_000 });
    await cluster?.stop();
  });

  /** Runs a worker until it has started `calls` step calls, then kills it in the middle of a call. */
  async function runWorker(calls: number): Promise<void> {
    const worker = spawn(process.execPath, [workerScript, cluster.endpoints.join(",")], {
      stdio: ["ignore", "pipe", "inherit"],
    });
    workers.add(worker);
    let startedCalls = 0;
    worker.stdout?.on("data", (chunk: Buffer) => {
      startedCalls += String(chunk).split("\n").length - 1;
      if (startedCalls >= calls) worker.kill("SIGKILL");
    });
    await once(worker, "close");
    workers.delete(worker);
  }

  /** Runs `kills` short-lived workers in sequence, then one that keeps running. */
  async function runWorkers(kills: number): Promise<void> {
    for (let killed = 0; killed <= kills && !isFinished; killed++) {
      await runWorker(killed < kills ? CALLS_BEFORE_KILL : Number.POSITIVE_INFINITY);
    }
  }

  test("each saga takes effect exactly once", async () => {
    await q.kv.put("from", "1000");
    for (let at = 0; at < PROCESSES; at++) void runWorkers(KILLS / PROCESSES);
    const type = q.sagas.type<number, unknown>("move");
    const handles = await Promise.all(
      Array.from({ length: SAGAS }, (_, n) => type.start(1, { id: `m${n}`, ...LONG_TIMEOUT })),
    );
    await Promise.all(handles.map((handle) => handle.result(LONG_TIMEOUT)));
    const [from, to] = [(await q.kv.get("from"))?.value, (await q.kv.get("to"))?.value];
    assert.deepEqual([from, to], [String(1_000 - SAGAS), String(SAGAS)]);
    assert.equal(await q.kv.count({ prefix: "saga/move//l/" }), 0);
    let takenOver = 0;
    for (const handle of handles) {
      takenOver += (await handle.history()).filter(({ what }) => what === "taken over").length;
    }
    assert.ok(takenOver > 0, "no worker was killed in the middle of a saga");
  });
});
