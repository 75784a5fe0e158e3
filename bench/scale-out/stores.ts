/** Starts stores in cgroups of their own, and connects the application's instances to each. */
import { connect as connectPostgres } from "../../src/backends/postgres/index.ts";
import { connect } from "../../src/index.ts";
import { ClusterUnderTest } from "../../test/support/cluster.ts";
import { PostgresServer } from "../../test/support/postgres-server.ts";
import { type Payload, TEXT } from "../work/subject.ts";
import { CpuGroup } from "./cpu-group.ts";

export type Kind = "member" | "postgres";

const INSTANCES = 2;
/** Long timeouts, because a server with a small quota is slow. */
const OPTIONS = { connectTimeoutMs: 60_000, timeoutMs: 60_000 } as const;

export interface LimitedStore {
  readonly group: CpuGroup;
  /** Submits a task through the caller's instance, and waits for its result. */
  run(caller: number): Promise<void>;
  stop(): Promise<void>;
}

/** @param maxCallers the workers can run a task of each caller at once */
export async function startStore(kind: Kind, maxCallers: number): Promise<LimitedStore> {
  const group = new CpuGroup();
  const server = await group.spawning<ClusterUnderTest | PostgresServer>(() =>
    kind === "member" ? ClusterUnderTest.start({ size: 1, target: "quorate" }) : PostgresServer.start(),
  );
  const clients = await Promise.all(
    Array.from({ length: INSTANCES }, () =>
      server instanceof PostgresServer
        ? connectPostgres(server.connectionString, OPTIONS)
        : connect(server.endpoints, OPTIONS),
    ),
  );
  const types = clients.map((q) => q.tasks.define("order", ({ n }: Payload) => n));
  for (const type of types) type.start({ concurrency: maxCallers / INSTANCES });
  let next = 0;
  return {
    group,
    async run(caller) {
      const n = next++;
      const handle = await types[caller % INSTANCES]?.submit({ n, text: TEXT });
      const result = await handle?.result();
      if (result !== n) throw new Error(`task ${n} returned ${result}`);
    },
    async stop() {
      await Promise.all(clients.map((q) => q.close()));
      await server.stop();
    },
  };
}
