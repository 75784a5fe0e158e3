/**
 * Where the suite's programs run: before a cluster of Quorate or etcd whose leader can be killed, or on a member in a
 * thread of this process (`QUORATE_TEST_TARGET=embedded`), which is all there is.
 */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { connect } from "../../src/client/api/connect.ts";
import { Quorate } from "../../src/client/api/quorate.ts";
import { start } from "../../src/client/api/start.ts";
import { ClusterUnderTest } from "../support/cluster.ts";
import { engineFromEnvironment, serveCommand } from "../support/target.ts";

const CLIENT_COUNT = 4;
const SESSION_TTL_MS = 10_000;
/** How long a dead leader is away, or a program stands still. */
const OUTAGE_MS = 1_500;
/** The directory of the installed package under test, or undefined to test the sources. See use-package.ts. */
const PACKAGE = process.env["QUORATE_TEST_PACKAGE"];

export interface BehaviourFixture {
  readonly clients: readonly Quorate[];
  /** While `work` goes on, the worst happens that these surroundings can do to it. */
  withFault<T>(work: Promise<T>): Promise<T>;
  stop(): Promise<void>;
}

export function fixtureFromEnvironment(): Promise<BehaviourFixture> {
  if (PACKAGE !== undefined) assertLibraryIsFrom(PACKAGE);
  return process.env["QUORATE_TEST_TARGET"] === "embedded" ? startEmbedded() : startRemote();
}

function assertLibraryIsFrom(directory: string): void {
  const installed = createRequire(join(directory, "package.json"))("quorate") as Record<string, unknown>;
  for (const [name, value] of Object.entries({ connect, start, Quorate })) {
    assert.ok(value === installed[name], `${name} is not from ${directory}: run npm test -- --package DIR`);
  }
}

/** Starts a cluster. Members of Quorate run the `quorate serve` of the package in `directory`. */
async function startClusterFrom(directory: string): Promise<ClusterUnderTest> {
  const bin = join(directory, "bin", "quorate");
  const cluster = await ClusterUnderTest.start({ bin });
  const scripts = cluster.members.map(({ settings }) => serveCommand(cluster.target, settings).args[0]);
  if (cluster.target !== "quorate" || scripts.every((script) => script === bin)) return cluster;
  await cluster.stop();
  assert.fail(`the members ran ${scripts.join(", ")} instead of ${bin}`);
}

async function startRemote(): Promise<BehaviourFixture> {
  const cluster = await (PACKAGE === undefined ? ClusterUnderTest.start() : startClusterFrom(PACKAGE));
  const clients: Quorate[] = [];
  for (let i = 0; i < CLIENT_COUNT; i++) {
    clients.push(await connect(cluster.endpoints, { sessionTtlMs: SESSION_TTL_MS }));
  }
  return {
    clients,
    /** Ends the leader as a power failure would, and brings it back. */
    withFault: async (work) => {
      const leader = await cluster.leader();
      await leader.end("SIGKILL");
      await pause(OUTAGE_MS);
      leader.start();
      const result = await work;
      await cluster.ready();
      return result;
    },
    stop: async () => {
      await Promise.allSettled(clients.map((q) => q.close({ timeoutMs: 5_000 })));
      await cluster.stop();
    },
  };
}

async function startEmbedded(): Promise<BehaviourFixture> {
  const dataDir = mkdtempSync(join(tmpdir(), "quorate-behaviour-"));
  const engine = engineFromEnvironment();
  const first = await start({ dataDir, sessionTtlMs: SESSION_TTL_MS, ...(engine === null ? {} : { engine }) });
  // One member, one store; each program has sessions of its own.
  const others = Array.from(
    { length: CLIENT_COUNT - 1 },
    () => new Quorate(first.store, { sessionTtlMs: SESSION_TTL_MS }),
  );
  const clients = [first, ...others];
  return {
    clients,
    /** The programs stand still, and their member does not. */
    withFault: async (work) => {
      await pause(100);
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, OUTAGE_MS);
      return await work;
    },
    stop: async () => {
      await Promise.allSettled(clients.map((q) => q.close({ timeoutMs: 5_000 })));
      rmSync(dataDir, { recursive: true, force: true });
    },
  };
}
