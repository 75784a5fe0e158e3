/**
 * A process that runs each two-phase transfer up to its kill point, tells its parent, and waits for SIGKILL. Writes
 * beyond the kill point never leave the process. `three-phase/coordinator.ts` is its counterpart.
 */

import { connect, type Participant } from "../../src/index.ts";
import { StoreParticipant } from "../../src/transactions/store/store-participant.ts";
import { moveMoney } from "./move-money.ts";
import { participantAt } from "./participants/participant-at.ts";
import type { CoordinatorSettings, KillPoint, Step } from "./three-phase/transfer.ts";

const LONG_MS = 600_000;
const { cluster, postgresPort, mariadbPort, transfers } = JSON.parse(process.argv[2] ?? "") as CoordinatorSettings;
const q = await connect(cluster, { connectTimeoutMs: LONG_MS, timeoutMs: LONG_MS, sessionTtlMs: LONG_MS });
const postgres = participantAt("PostgreSQL", "postgres", postgresPort, transfers.length + 4);
const mariadb = participantAt("MariaDB", "mariadb", mariadbPort, transfers.length + 4);
const store = new StoreParticipant("kv", q.store);

const points = new Map<string, KillPoint>();
const done = new Set<string>();
const expected = transfers.flatMap(({ point }) => point.flat()).length;

function intercept(participant: Participant<object>, index: number): void {
  const run = async <T>(name: string, step: Step, write: () => Promise<T>): Promise<T> => {
    if (!points.get(name)?.[index]?.includes(step)) await new Promise(() => undefined);
    const result = await write();
    if (done.add(`${name} ${index} ${step}`).size === expected) process.send?.([...points.keys()]);
    return result;
  };
  const begin = participant.begin.bind(participant);
  const commit = participant.commit.bind(participant);
  participant.begin = async (name, ...rest) => {
    const branch = await begin(name, ...rest);
    const prepare = branch.prepare.bind(branch);
    branch.prepare = (call) => run(name, "prepare", () => prepare(call));
    return branch;
  };
  participant.commit = (name, call) => run(name, "commit", () => commit(name, call));
}

process.on("disconnect", () => process.exit(1));
[postgres, mariadb, store].forEach(intercept);
q.transactions.use(store);
await Promise.all(
  transfers.map(({ account, point }) =>
    q.transaction(
      (tx) => {
        points.set(tx.name, point);
        return moveMoney(tx, { postgres, mariadb, kv: q.kv }, account);
      },
      { timeoutMs: LONG_MS },
    ),
  ),
);
