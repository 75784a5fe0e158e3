/**
 * A process that runs each transfer up to its kill point, sends the transaction names to its parent, and waits for
 * SIGKILL. Writes beyond the kill point never leave the process.
 */

import { assert } from "../../../src/errors.ts";
import { connect, type Participant } from "../../../src/index.ts";
import { decodeRecord } from "../../../src/transactions/protocol/three-phase/record.ts";
import { StoreParticipant } from "../../../src/transactions/store/store-participant.ts";
import { participantAt } from "../participants/participant-at.ts";
import type { CoordinatorSettings, KillPoint, Step } from "./transfer.ts";

const LONG_MS = 600_000;
const settings = JSON.parse(process.argv[2] ?? "") as CoordinatorSettings;
const { transfers } = settings;
const options = { connectTimeoutMs: LONG_MS, timeoutMs: LONG_MS, transactions: { takeoverMs: LONG_MS } };
const q = await connect(settings.cluster, options);
const { kv } = settings.store === null ? q : await connect(settings.store, options);
const postgres = participantAt("PostgreSQL", "postgres", settings.postgresPort, transfers.length + 4);
const mariadb = participantAt("MariaDB", "mariadb", settings.mariadbPort, transfers.length + 4);
const store = new StoreParticipant(settings.store === null ? "kv" : "store", kv.store);

const points = new Map<string, KillPoint>();
const names: string[] = [];
const done = new Set<string>();
const expected = transfers.length + transfers.flatMap(({ point }) => point.flat()).length;

function markDone(event: string): void {
  if (done.add(event).size === expected) process.send?.(names);
}

function intercept(participant: Participant<object>, index: number): void {
  const run = async <T>(name: string, step: Step, write: () => Promise<T>): Promise<T> => {
    if (!points.get(name)?.[index]?.includes(step)) await new Promise(() => undefined);
    const result = await write();
    markDone(`${name} ${index} ${step}`);
    return result;
  };
  const { records } = participant;
  assert(records !== undefined, `${participant.name} supports three-phase commit`);
  const begin = participant.begin.bind(participant);
  const commit = participant.commit.bind(participant);
  const replace = records.replace.bind(records);
  participant.begin = async (name, ...rest) => {
    const branch = await begin(name, ...rest);
    const prepare = branch.prepare.bind(branch);
    branch.prepare = (call) => run(name, "prepare", () => prepare(call));
    return branch;
  };
  participant.commit = (name, call) => run(name, "commit", () => commit(name, call));
  records.replace = (name, previous, next, call) =>
    run(name, decodeRecord(next)?.state === "prepared" ? "record" : "preCommit", () =>
      replace(name, previous, next, call),
    );
}

process.on("disconnect", () => process.exit(1));
[postgres, mariadb, store].forEach(intercept);
q.transactions.use(store);
await Promise.all(
  transfers.map(({ account, point }, index) =>
    q.transaction(
      async (tx) => {
        points.set(tx.name, point);
        names[index] = tx.name;
        await tx.on(postgres).query("UPDATE accounts SET balance = balance - 30 WHERE id = $1", [account]);
        await tx.on(mariadb).query("UPDATE accounts SET balance = balance + 10 WHERE id = ?", [account]);
        const entry = await tx.on(kv).get(`account/${account}`);
        await tx.on(kv).put(`account/${account}`, String(Number(entry?.value) + 20));
        markDone(tx.name);
      },
      { protocol: "3pc", timeoutMs: LONG_MS },
    ),
  ),
);
