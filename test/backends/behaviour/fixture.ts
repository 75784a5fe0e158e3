/**
 * Sets up the clients of the behaviour suite. They connect either to a Quorate or etcd cluster whose leader can be
 * killed, to a single embedded member (`QUORATE_TEST_TARGET=embedded`), or to PostgreSQL (`postgres` or `pgbouncer`).
 */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { connect } from "../../../src/api/connect.ts";
import { Quorate } from "../../../src/api/quorate.ts";
import { start } from "../../../src/api/start.ts";
import { connect as connectPostgres } from "../../../src/backends/postgres/index.ts";
import { ClusterUnderTest } from "../../support/cluster.ts";
import { missingPostgres, startPostgres } from "../../support/postgres-service.ts";
import { engineFromEnvironment, missingTarget, serveCommand } from "../../support/target.ts";

const CLIENT_COUNT = 4;
const SESSION_TTL_MS = 10_000;
/** How long a killed leader stays down, or how long the clients of an embedded member are paused. */
const OUTAGE_MS = 1_500;
/** The directory of the installed package under test, or undefined to test the sources. See use-package.ts. */
const PACKAGE = process.env["QUORATE_TEST_PACKAGE"];
const TARGET = process.env["QUORATE_TEST_TARGET"];
const IS_POSTGRES = TARGET === "postgres" || TARGET === "pgbouncer";

/** The reason to skip the suite, or false if the target's servers are installed. */
export const skip = IS_POSTGRES ? missingPostgres(TARGET) : missingTarget();

export interface BehaviourFixture {
  readonly clients: readonly Quorate[];
  /**
   * Injects a fault while `work` runs: kills the leader or PostgreSQL, or pauses the clients of an embedded member. Returns the
   * result of `work`.
   */
  withFault<T>(work: Promise<T>): Promise<T>;
  stop(): Promise<void>;
}

export function fixtureFromEnvironment(): Promise<BehaviourFixture> {
  if (PACKAGE !== undefined) assertLibraryIsFrom(PACKAGE);
  if (IS_POSTGRES) return startOnPostgres(TARGET);
  return TARGET === "embedded" ? startEmbedded() : startRemote();
}

function assertLibraryIsFrom(directory: string): void {
  const installed = createRequire(join(directory, "package.json"))("quorate") as Record<string, unknown>;
  for (const [name, value] of Object.entries({ connect, start, Quorate })) {
    assert.ok(value === installed[name], `${name} is not from ${directory}: run npm test -- --package DIR`);
  }
}

/** Starts a cluster, and asserts that Quorate members run `quorate serve` from the package in `directory`. */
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
    /** Kills the leader with SIGKILL, and restarts it after `OUTAGE_MS`. */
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

async function startOnPostgres(route: "postgres" | "pgbouncer"): Promise<BehaviourFixture> {
  const service = await startPostgres(route);
  // On a loaded machine, crash recovery takes longer than the default timeout of a request.
  const options = { sessionTtlMs: SESSION_TTL_MS, connectTimeoutMs: 60_000, timeoutMs: 60_000 };
  const { url } = service.address(service.port);
  const clients = await Promise.all(Array.from({ length: CLIENT_COUNT }, () => connectPostgres(url, options)));
  return {
    clients,
    /** Kills the server with SIGKILL, and restarts it at once. Its crash recovery is the outage. */
    withFault: async (work) => (await Promise.all([work, pause(100).then(() => service.restart())]))[0],
    stop: async () => {
      await Promise.allSettled(clients.map((q) => q.close({ timeoutMs: 5_000 })));
      await service.stop();
    },
  };
}

async function startEmbedded(): Promise<BehaviourFixture> {
  const dataDir = mkdtempSync(join(tmpdir(), "quorate-behaviour-"));
  const engine = engineFromEnvironment();
  const first = await start({ dataDir, sessionTtlMs: SESSION_TTL_MS, ...(engine === null ? {} : { engine }) });
  // The clients share one member and one store, but each has its own sessions.
  const others = Array.from(
    { length: CLIENT_COUNT - 1 },
    () => new Quorate(first.store, { sessionTtlMs: SESSION_TTL_MS }),
  );
  const clients = [first, ...others];
  return {
    clients,
    /** Blocks the clients' thread, while the member's thread keeps running. */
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
