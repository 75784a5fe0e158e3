/**
 * A simulated program that uses a cluster: the production library, from `Quorate` down to its calls, in a process on a
 * machine of its own. It may be killed, started again, paused, and cut off, and its clock may run fast or slow.
 */

import { Quorate } from "../../../client/api/quorate.ts";
import type { RemoteLimits } from "../../../client/connection/remote/options.ts";
import { RemoteStore } from "../../../client/connection/remote/remote-store.ts";
import type { TransactionsOptions } from "../../../client/transactions/transactions.ts";
import type { Clock, Logger, Network } from "../../../environment.ts";
import { assert } from "../../../errors.ts";
import { SeededRandom } from "../../../server/consensus/random.ts";
import type { VirtualMachine } from "../../virtual/machine.ts";
import type { VirtualProcess } from "../../virtual/process.ts";
import { CLIENT_PORT } from "../world/member-endpoint.ts";
import { type Keepalive, networkDialler } from "./network-channel.ts";
import { WriteErrors } from "./write-errors.ts";

export interface ClientProcessOptions {
  readonly machine: VirtualMachine;
  /** Of the members it may talk to, whether they are there or not. */
  readonly hosts: readonly string[];
  readonly limits: Partial<RemoteLimits>;
  readonly keepalive: Keepalive;
  /** Of the session that its recipes share. */
  readonly sessionTtlMs: number;
  readonly transactions?: TransactionsOptions;
  readonly logger: Logger;
  /** Seeds the choice of the writes that `writeErrors` fails. */
  readonly seed?: number;
}

/** One life of a program. */
export interface ClientIncarnation {
  /** `p1.3`: the third life of the program p1. */
  readonly name: string;
  readonly machine: VirtualMachine;
  readonly process: VirtualProcess;
  readonly clock: Clock;
  readonly network: Network;
  readonly keepalive: Keepalive;
  readonly quorate: Quorate;
}

export class ClientProcess {
  readonly name: string;
  readonly machine: VirtualMachine;
  readonly writeErrors: WriteErrors;
  readonly #options: ClientProcessOptions;
  #incarnation: ClientIncarnation | null = null;
  #incarnationCount = 0;

  constructor(options: ClientProcessOptions) {
    this.name = options.machine.name;
    this.machine = options.machine;
    this.writeErrors = new WriteErrors(new SeededRandom(options.seed ?? 0));
    this.#options = options;
  }

  /** Null: it does not run. */
  get incarnation(): ClientIncarnation | null {
    return this.#incarnation;
  }

  start(): ClientIncarnation {
    assert(this.#incarnation === null, `${this.name} is already running: kill it before restarting it`);
    const { machine, hosts, limits, keepalive, sessionTtlMs, transactions = {}, logger } = this.#options;
    const { environment, process } = machine.boot(logger);
    const { network, clock, random } = environment;
    const diallers = hosts.map((host) =>
      this.writeErrors.wrap(networkDialler({ host, port: CLIENT_PORT }, { network, clock, keepalive })),
    );
    const store = new RemoteStore({ ...limits, diallers, clock, random });
    const quorate = new Quorate(store, { sessionTtlMs, transactions, defaultTimeoutMs: Number.POSITIVE_INFINITY });
    const name = `${this.name}.${++this.#incarnationCount}`;
    const incarnation = { name, machine, process, clock, network, keepalive, quorate };
    this.#incarnation = incarnation;
    return incarnation;
  }

  /** kill -9. */
  kill(): void {
    this.#incarnation = null;
    this.machine.kill();
  }

  /** Its connections are not even closed. */
  crash(): void {
    this.#incarnation = null;
    this.machine.crash();
  }
}
