/**
 * A participant of transactions that is no store: accounts on a machine of its own, which may crash, stand still, and be cut
 * off. What it has promised is on its disk before it says so.
 *
 * Optimistic: programs read, and what they read must still be so when they prepare. From then on it is locked, also what was
 * only read, until the transaction is over: so all places together are serializable if the coordinator is right.
 */
import { isThreePhase } from "../../../client/transactions/names.ts";
import type { Logger } from "../../../environment.ts";
import type { VirtualMachine } from "../../virtual/machine.ts";
import type { VirtualProcess } from "../../virtual/process.ts";
import type { Desk, Handle, Listener } from "../world/call.ts";
import { serveCalls } from "../world/call-server.ts";
import { VaultJournal } from "./sim-database-log.ts";
import { decodeRequest, encodeAnswer, type VaultAnswer, type VaultRequest } from "./sim-database-protocol.ts";
import { VaultBook, type VaultEntry } from "./sim-database-state.ts";

export const VAULT_PORT = 7_000;

export class Vault {
  readonly name: string;
  readonly machine: VirtualMachine;
  readonly #logger: Logger;
  #life: VaultLife | null = null;

  constructor(machine: VirtualMachine, logger: Logger) {
    this.name = machine.name;
    this.machine = machine;
    this.#logger = logger;
  }

  /** What it knows; of a process that is gone, nothing. */
  get book(): VaultBook {
    return this.#life?.book ?? new VaultBook();
  }

  /** Whether it is running and has read its journal. */
  get isOpen(): boolean {
    return this.#life?.isOpen ?? false;
  }

  get process(): VirtualProcess | null {
    return this.machine.process;
  }

  start(): void {
    const { environment, process } = this.machine.boot(this.#logger);
    const life = new VaultLife();
    this.#life = life;
    process.enter(() => {
      void VaultJournal.open(environment.disk).then(async ({ journal, entries }) => {
        life.open(journal, entries);
        const address = { host: "0.0.0.0", port: VAULT_PORT };
        await environment.network.listen(address, (connection) => serveCalls(connection, life));
      });
    });
  }

  end(power: boolean): void {
    this.#life = null;
    if (power) this.machine.crash();
    else this.machine.kill();
  }

  /** Something on the way has kept a request, and delivers it again. */
  hear(request: Uint8Array): void {
    const life = this.#life;
    this.process?.enter(() => life?.take(request, () => undefined));
  }
}

/** One process: what is asked is done one after the other. */
class VaultLife implements Desk {
  readonly book: VaultBook = new VaultBook();
  #journal: VaultJournal | null = null;
  #last: Promise<void> = Promise.resolve();

  get isOpen(): boolean {
    return this.#journal !== null;
  }

  open(journal: VaultJournal, entries: readonly VaultEntry[]): void {
    for (const entry of entries) this.book.add(entry);
    this.#journal = journal;
  }

  call(_path: string, request: Uint8Array | null, listener: Listener): Handle | null {
    if (request !== null) this.take(request, (answer) => listener.answer(encodeAnswer(answer)));
    return { send: () => undefined, read: () => undefined, cancel: () => undefined };
  }

  take(request: Uint8Array, answer: (answer: VaultAnswer) => void): void {
    const journal = this.#journal;
    if (journal === null) return;
    this.#last = this.#last.then(async () => answer(await this.#carryOut(decodeRequest(request), journal)));
  }

  async #carryOut(request: VaultRequest, journal: VaultJournal): Promise<VaultAnswer> {
    const { book } = this;
    const write = async (entry: VaultEntry): Promise<VaultAnswer> => {
      await journal.append(entry);
      book.add(entry);
      return { is: "done" };
    };
    switch (request.do) {
      case "read":
        return { is: "balances", balances: book.balancesOf(request.accounts) };
      case "inDoubt":
        return { is: "in doubt", names: book.prepared };
      case "readRecord":
        return { is: "records", records: [...book.records].filter(([name]) => name === request.name) };
      case "listRecords":
        return { is: "records", records: [...book.records] };
      case "replaceRecord":
        if ((book.records.get(request.name) ?? null) !== request.expected) return { is: "record differs" };
        return await write({ is: "record", name: request.name, text: request.next });
      case "deleteRecords":
        for (const name of request.names) if (book.records.has(name)) await write({ is: "record", name, text: null });
        return { is: "done" };
      case "prepare":
      case "commitAlone": {
        const { name, share } = request;
        if (book.prepared.includes(name)) return { is: "done" };
        // Three-phase commit requires this of its participants. Two-phase commit must cope without it.
        if (isThreePhase(name) && book.finished.has(name)) return { is: "refused", why: `${name} has finished` };
        const why = book.objection(share);
        if (why !== null) return { is: "refused", why };
        return await write({ is: request.do === "prepare" ? "prepared" : "committed alone", name, share });
      }
      case "commit":
      case "abort": {
        const { name, by } = request;
        if (!book.prepared.includes(name)) return { is: "done" };
        return await write({ is: request.do === "commit" ? "committed" : "aborted", name, by });
      }
    }
  }
}
