/**
 * A simulated database that participates in transactions. It holds accounts on its own machine, which can crash, be
 * paused or be partitioned. It persists a branch before voting yes.
 *
 * Concurrency control is optimistic: reads are validated at prepare. From then until the transaction ends, every
 * account that it read or wrote is locked. Transactions are therefore serializable across all participants if the
 * coordinator is correct.
 */

import type { Logger } from "../../../environment.ts";
import { isThreePhase } from "../../../transactions/names.ts";
import type { VirtualMachine } from "../../virtual/machine.ts";
import type { VirtualProcess } from "../../virtual/process.ts";
import type { CallEndpoint, Handle, Listener } from "../world/call.ts";
import { serveCalls } from "../world/call-server.ts";
import { SimDatabaseLog } from "./sim-database-log.ts";
import { type DatabaseRequest, type DatabaseResponse, decodeRequest, encodeResponse } from "./sim-database-protocol.ts";
import { type DatabaseEntry, SimDatabaseState } from "./sim-database-state.ts";

export const DATABASE_PORT = 7_000;

export class SimDatabase {
  readonly name: string;
  readonly machine: VirtualMachine;
  readonly #logger: Logger;
  #incarnation: SimDatabaseIncarnation | null = null;

  constructor(machine: VirtualMachine, logger: Logger) {
    this.name = machine.name;
    this.machine = machine;
    this.#logger = logger;
  }

  /** The current state, which is empty while the process is down. */
  get state(): SimDatabaseState {
    return this.#incarnation?.state ?? new SimDatabaseState();
  }

  /** Whether the database is running and has read its write-ahead log. */
  get isOpen(): boolean {
    return this.#incarnation?.isOpen ?? false;
  }

  get process(): VirtualProcess | null {
    return this.machine.process;
  }

  start(): void {
    const { environment, process } = this.machine.boot(this.#logger);
    const incarnation = new SimDatabaseIncarnation();
    this.#incarnation = incarnation;
    process.enter(() => {
      void SimDatabaseLog.open(environment.disk).then(async ({ journal, entries }) => {
        incarnation.open(journal, entries);
        const address = { host: "0.0.0.0", port: DATABASE_PORT };
        await environment.network.listen(address, (connection) => serveCalls(connection, incarnation));
      });
    });
  }

  end(powerLoss: boolean): void {
    this.#incarnation = null;
    if (powerLoss) this.machine.crash();
    else this.machine.kill();
  }

  /** Delivers a duplicate of an earlier request, and discards the response. */
  redeliver(request: Uint8Array): void {
    const incarnation = this.#incarnation;
    this.process?.enter(() => incarnation?.handle(request, () => undefined));
  }
}

/** One incarnation of the database process. It executes requests serially. */
class SimDatabaseIncarnation implements CallEndpoint {
  readonly state: SimDatabaseState = new SimDatabaseState();
  #journal: SimDatabaseLog | null = null;
  #last: Promise<void> = Promise.resolve();

  get isOpen(): boolean {
    return this.#journal !== null;
  }

  open(journal: SimDatabaseLog, entries: readonly DatabaseEntry[]): void {
    for (const entry of entries) this.state.add(entry);
    this.#journal = journal;
  }

  call(_path: string, request: Uint8Array | null, listener: Listener): Handle | null {
    if (request !== null) this.handle(request, (response) => listener.response(encodeResponse(response)));
    return { send: () => undefined, read: () => undefined, cancel: () => undefined };
  }

  handle(request: Uint8Array, respond: (response: DatabaseResponse) => void): void {
    const journal = this.#journal;
    if (journal === null) return;
    this.#last = this.#last.then(async () => respond(await this.#execute(decodeRequest(request), journal)));
  }

  async #execute(request: DatabaseRequest, journal: SimDatabaseLog): Promise<DatabaseResponse> {
    const { state } = this;
    const write = async (entry: DatabaseEntry): Promise<DatabaseResponse> => {
      await journal.append(entry);
      state.add(entry);
      return { is: "done" };
    };
    switch (request.op) {
      case "read":
        return { is: "balances", balances: state.balancesOf(request.accounts) };
      case "inDoubt":
        return { is: "in doubt", names: state.prepared };
      case "readRecord":
        return { is: "records", records: [...state.records].filter(([name]) => name === request.name) };
      case "listRecords":
        return { is: "records", records: [...state.records] };
      case "replaceRecord":
        if ((state.records.get(request.name) ?? null) !== request.expected) return { is: "record differs" };
        return await write({ is: "record", name: request.name, text: request.next });
      case "deleteRecords":
        for (const name of request.names) if (state.records.has(name)) await write({ is: "record", name, text: null });
        return { is: "done" };
      case "prepare":
      case "commitAlone": {
        const { name, share } = request;
        if (state.prepared.includes(name)) return { is: "done" };
        // Three-phase commit requires a participant to refuse to prepare a finished transaction. Two-phase commit must
        // work without that check.
        if (isThreePhase(name) && state.finished.has(name)) return { is: "refused", reason: `${name} has finished` };
        const reason = state.findConflict(share);
        if (reason !== null) return { is: "refused", reason };
        return await write({ is: request.op === "prepare" ? "prepared" : "committed alone", name, share });
      }
      case "commit":
      case "abort": {
        const { name, by } = request;
        if (!state.prepared.includes(name)) return { is: "done" };
        return await write({ is: request.op === "commit" ? "committed" : "aborted", name, by });
      }
    }
  }
}
