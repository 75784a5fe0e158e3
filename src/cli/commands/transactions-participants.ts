/** `txn … --participants FILE`: operates on three-phase transactions through their participants. */
import { connectStore } from "../../client/connection/connect-store.ts";
import type { Store } from "../../client/connection/store.ts";
import { OperationContext } from "../../client/context/operation-context.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import { nodeRandom } from "../../shared/node/random.ts";
import { CoordinatorId } from "../../transactions/coordinator/coordinator-id.ts";
import { KV, realmOf, validParticipant } from "../../transactions/names.ts";
import type { Participant } from "../../transactions/participant.ts";
import { StoreParticipant } from "../../transactions/store/store-participant.ts";
import { Directory, type RecoveryContext } from "../../transactions/three-phase/directory.ts";
import { ThreePhaseOperations } from "../../transactions/three-phase/operations.ts";
import { openQuorate } from "../client-options.ts";
import { type Connection, storeOptions } from "../client-settings.ts";
import { callError, oneLine, usageError } from "../failure.ts";
import { type Terminal, warn } from "../terminal.ts";
import { exportsOf } from "../user-module.ts";

const EXPECTED = 'an array of participants, such as [postgres("orders", url), mariadb("stock", url)]';

/**
 * Calls `run` with operations on the participants that `file` exports. The cluster is added as the participant "kv" if
 * it is reachable. This does not use `q.transactions.use()`, which would start recovering the transactions that the
 * operator only wants to see.
 */
export async function withParticipants<T>(
  file: string,
  connection: Connection,
  terminal: Terminal,
  run: (operations: ThreePhaseOperations) => Promise<T>,
): Promise<T> {
  const participants = await loadParticipants(file, terminal);
  const withoutCluster = (error: unknown): null => {
    warn(terminal, `continuing without the cluster: ${oneLine(error)}`);
    return null;
  };
  await using store =
    connection.dataDir !== undefined
      ? await (await import("../client/data-dir.ts")).attach(connection.dataDir, connection)
      : await storeAt(connection).catch(withoutCluster);
  const coordinatorId = store === null ? null : await new CoordinatorId(store).read().catch(withoutCluster);
  if (store !== null && coordinatorId !== null) participants.set(KV, new StoreParticipant(KV, store));
  const context: RecoveryContext = {
    clock: nodeClock,
    random: nodeRandom(),
    participants,
    callTimeoutMs: connection.commandTimeoutMs,
    ...(coordinatorId === null
      ? {}
      : { isForeign: async (participant, name) => participant === KV && coordinatorId !== realmOf(name) }),
  };
  using ctx = new OperationContext(nodeClock, {});
  const directory = new Directory(context, ctx);
  // Warn about unreachable participants. Otherwise an empty list would wrongly suggest that no transaction is in doubt.
  const probes = directory.names.map((name) =>
    directory.inDoubt(name).catch((error: unknown) => warn(terminal, `${name} is unreachable: ${oneLine(error)}`)),
  );
  await ctx.raceKeepingAlive(Promise.all(probes));
  return await ctx.raceKeepingAlive(run(new ThreePhaseOperations(directory)));
}

async function storeAt(connection: Connection): Promise<Store> {
  if (connection.postgres !== undefined) return (await openQuorate(connection)).store;
  return await connectStore(
    connection.endpoints.map(({ text }) => text),
    { ...storeOptions(connection), connectTimeoutMs: connection.dialTimeoutMs },
  );
}

/**
 * Loads the participants that `file` exports. An entry may be a factory function, which is skipped with a warning if it
 * fails: a participant's `connect()` rejects while its database is down, and the other participants may still form a
 * majority.
 */
async function loadParticipants(file: string, terminal: Terminal): Promise<Map<string, Participant<object>>> {
  const entries = await (await exportsOf(file, EXPECTED))["default"];
  if (!Array.isArray(entries) || entries.length === 0) throw usageError(`${file} must export ${EXPECTED}`);
  const results = await Promise.allSettled(
    entries.map(async (entry: unknown): Promise<unknown> => (typeof entry === "function" ? await entry() : entry)),
  );
  const participants = new Map<string, Participant<object>>();
  for (const [index, result] of results.entries()) {
    if (result.status === "rejected") {
      warn(terminal, `skipping entry ${index + 1} of ${file}: ${oneLine(result.reason)}`);
      continue;
    }
    validParticipant(result.value, file, `entry ${index + 1}`);
    const participant = result.value as Participant<object>;
    if (participant.name === KV || participants.has(participant.name))
      throw usageError(`${file}: the name ${participant.name} is taken: use unique names other than "${KV}"`);
    participants.set(participant.name, participant);
  }
  if (participants.size === 0) throw callError(`no participant of ${file} is available: retry when one is reachable`);
  return participants;
}
