/**
 * A simulated client process. It runs the production library, from `Quorate` down to the channel interface, on its own
 * machine. It can be killed, restarted, paused or partitioned, and its clock can run fast or slow.
 */

import { Quorate } from "../../../api/quorate.ts";
import type { RemoteLimits } from "../../../client/connection/remote/options.ts";
import { RemoteStore } from "../../../client/connection/remote/remote-store.ts";
import type { Clock, Logger, Network } from "../../../environment.ts";
import { assert } from "../../../errors.ts";
import { SeededRandom } from "../../../server/consensus/random.ts";
import type { TransactionsOptions } from "../../../transactions/options.ts";
import type { VirtualMachine } from "../../virtual/machine.ts";
import type { VirtualProcess } from "../../virtual/process.ts";
import { CLIENT_PORT } from "../world/member-endpoint.ts";
import { type Keepalive, networkDialler } from "./network-channel.ts";
import { WriteErrors } from "./write-errors.ts";

export interface ClientProcessOptions {
  readonly machine: VirtualMachine;
  /** The hosts of the members that the client may dial. They need not exist yet. */
  readonly hosts: readonly string[];
  readonly limits: Partial<RemoteLimits>;
  readonly keepalive: Keepalive;
  /** TTL of the session that the client's recipes share. */
  readonly sessionTtlMs: number;
  /** Default: no limit. */
  readonly outageTimeoutMs?: number | undefined;
  readonly transactions?: TransactionsOptions;
  readonly logger: Logger;
  /** The seed for choosing which writes `writeErrors` fails. */
  readonly seed?: number;
}

/** One incarnation of a client process, from its start until it is killed. */
export interface ClientIncarnation {
  /** The client's name and the incarnation number. For example, `p1.3` is the third incarnation of client `p1`. */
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

  /** The current incarnation, or null if the process is not running. */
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
    const quorate = new Quorate(store, {
      sessionTtlMs,
      transactions,
      outageTimeoutMs: this.#options.outageTimeoutMs ?? Number.POSITIVE_INFINITY,
    });
    const name = `${this.name}.${++this.#incarnationCount}`;
    const incarnation = { name, machine, process, clock, network, keepalive, quorate };
    this.#incarnation = incarnation;
    return incarnation;
  }

  /** Kills the process, like `kill -9`. */
  kill(): void {
    this.#incarnation = null;
    this.machine.kill();
  }

  /** Simulates a power failure. Unlike `kill`, it does not close the connections. */
  crash(): void {
    this.#incarnation = null;
    this.machine.crash();
  }
}
