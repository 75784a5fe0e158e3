/**
 * One member of the simulated cluster over all its lives: the production member on a simulated machine, started again
 * by a supervisor when its process ends, as systemd or Kubernetes would.
 */

import type { Clock, Logger, MemberId } from "../../../environment.ts";
import { InvariantViolation, isError, QuorateError } from "../../../errors.ts";
import type { EngineKind } from "../../../server/consensus/engines.ts";
import { assemble, type RunningMember } from "../../../server/member/assemble.ts";
import type { MemberOptions } from "../../../server/member/member-options.ts";
import type { MemberTuning } from "../../../server/member/member-tuning.ts";
import type { GroupReplica } from "../../../server/replica/replica.ts";
import type { VirtualMachine } from "../../virtual/machine.ts";
import type { VirtualProcess } from "../../virtual/process.ts";
import { MemberEndpoint } from "./member-endpoint.ts";

export type MemberState =
  /** No process. */
  | "down"
  | "starting"
  | "serving"
  /** Asked to end, and on its way. */
  | "stopping"
  /** Removed from the cluster: it does not come back. */
  | "removed"
  /** Its data directory is damaged beyond what it may repair alone: an operator must replace it. */
  | "refusing";

export interface WorldMemberEvents {
  /** Something a person would want to read, and its hash would miss. */
  markSettled(member: WorldMember, description: string): void;
  /** A broken promise that shows at this member alone. */
  violated(member: WorldMember, property: string, message: string): void;
  /** It ended because it was told that it is no member any more. */
  exitedAsRemoved(member: WorldMember): void;
  logger(member: WorldMember): Logger;
}

/** The supervisor waits this long before it starts an ended process again. */
const RESTART_MS = 300;

export class WorldMember {
  readonly slot: number;
  readonly name: string;
  readonly machine: VirtualMachine;
  readonly endpoint: MemberEndpoint;
  /** What it is started with next time. */
  options: MemberOptions;
  state: MemberState = "down";
  /** The running member, once it has been put together. */
  running: RunningMember | null = null;
  /** Known from the first start on. */
  id: MemberId = 0n;
  cutFromClients = false;
  /** Process ends on its own are followed by a start; off while a fault keeps it down. */
  supervised = true;
  /** Disk operations were lost or falsified by a fault: what it refuses is its right. */
  damaged = false;
  incarnations = 0;
  /** Its last process had stopped, with all on disk. */
  shutDownCleanly = false;
  /** Calls of clients that are open here: they break when the process dies. */
  readonly calls: Set<{ lost(): void }> = new Set();
  readonly #kind: EngineKind;
  readonly #tuning: Partial<MemberTuning>;
  readonly #events: WorldMemberEvents;
  readonly #later: (delayMs: number, run: () => void) => void;
  #process: VirtualProcess | null = null;
  #clock: Clock | null = null;

  constructor(options: {
    slot: number;
    name: string;
    machine: VirtualMachine;
    endpoint?: MemberEndpoint;
    member: MemberOptions;
    kind: EngineKind;
    tuning: Partial<MemberTuning>;
    events: WorldMemberEvents;
    later: (delayMs: number, run: () => void) => void;
  }) {
    this.slot = options.slot;
    this.name = options.name;
    this.machine = options.machine;
    this.endpoint = options.endpoint ?? new MemberEndpoint();
    this.options = options.member;
    this.#kind = options.kind;
    this.#tuning = options.tuning;
    this.#events = options.events;
    this.#later = options.later;
  }

  /** There is a process, and it takes calls. */
  get serving(): boolean {
    return this.state === "serving" && this.#process?.alive === true;
  }

  /** There is a process. */
  get up(): boolean {
    return this.#process?.alive === true;
  }

  get paused(): boolean {
    return this.#process?.paused === true;
  }

  /** Null while it is not put together. */
  get replica(): GroupReplica | null {
    return this.running?.replica ?? null;
  }

  /** Its own clock. */
  now(): number {
    return this.#clock?.now() ?? 0;
  }

  /** Runs something in its process. */
  enter(run: () => void): void {
    this.#process?.enter(run);
  }

  start(): void {
    if (this.up || this.state === "removed") return;
    this.incarnations++;
    this.shutDownCleanly = false;
    this.state = "starting";
    const { environment, process } = this.machine.boot(this.#events.logger(this));
    this.#process = process;
    this.#clock = environment.clock;
    this.#events.markSettled(this, `starts, incarnation ${this.incarnations}`);
    process.enter(() => {
      assemble(this.options, {
        environment,
        engines: new Map([[this.#kind.name, this.#kind]]),
        openServer: this.endpoint.open,
        tuning: this.#tuning,
      }).then(
        (running) => {
          if (process !== this.#process || !process.alive) return;
          this.running = running;
          this.id = running.memberId;
          this.state = "serving";
          this.#events.markSettled(this, "serves");
          void running.failed.then((error) => this.#handleExit(process, error));
        },
        (error: unknown) => this.#handleExit(process, error),
      );
    });
  }

  /** kill -9, or with `power` the loss of power: what was not synced is lost or torn. */
  die(powerLoss: boolean): void {
    if (!this.up && !powerLoss) return;
    this.#events.markSettled(this, powerLoss ? "loses power" : "is killed");
    if (powerLoss) this.machine.crash({ reset: this.incarnations % 2 === 0 });
    else this.machine.kill();
    this.#cleanUp();
  }

  /** Switched off for good by the operator: it never became a member. */
  giveUp(): void {
    this.die(false);
    this.state = "removed";
  }

  /** SIGTERM. */
  terminate(): void {
    const { running } = this;
    const process = this.#process;
    if (running === null || process === null || !this.serving) {
      this.die(false);
      return;
    }
    this.state = "stopping";
    this.#events.markSettled(this, "is asked to stop");
    process.enter(() => {
      running.stop().then(
        () => {
          if (process !== this.#process || !process.alive) return;
          this.#events.markSettled(this, "stopped");
          this.machine.kill();
          this.#cleanUp();
          this.shutDownCleanly = true;
        },
        (error: unknown) => this.#handleExit(process, error),
      );
    });
  }

  /** A call failed on an exception, which the member turned into a response. No fault justifies that. */
  reportInternalError(description: string): void {
    this.#events.violated(this, "no internal error", `${this.name} failed ${description}`);
  }

  pause(): void {
    this.#process?.pause();
  }

  resume(): void {
    this.#process?.resume();
  }

  #cleanUp(): void {
    this.#process = null;
    this.running = null;
    if (this.state !== "removed" && this.state !== "refusing") this.state = "down";
    for (const call of this.calls) call.lost();
  }

  /** The process ended by itself. */
  #handleExit(process: VirtualProcess, error: unknown): void {
    if (process !== this.#process || !process.alive) return;
    const text = isError(error) ? error.message : String(error);
    this.#events.markSettled(this, `ends: ${text}`);
    const code = error instanceof QuorateError ? error.code : null;
    if (error instanceof InvariantViolation || !isError(error) || isProgrammingError(error)) {
      const where = isError(error) ? (error.stack ?? text) : text;
      this.#events.violated(this, "no broken invariant", `${this.name} stopped itself: ${where}`);
    } else if (code === "DATA_CORRUPT" && !this.damaged) {
      this.#events.violated(this, "undamaged data is accepted", `${this.name} refuses its own data: ${text}`);
    }
    if (code === "REMOVED") {
      this.#events.exitedAsRemoved(this);
      this.state = "removed";
    } else if (code === "DATA_CORRUPT") {
      this.state = "refusing";
    }
    this.machine.kill();
    this.#cleanUp();
    this.#later(RESTART_MS, () => {
      if (this.supervised && this.state === "down") this.start();
    });
  }
}

/**
 * Every expected failure starts with an error that has a code: the disk's, the network's or Quorate's own. The log wraps
 * any exception in STORAGE_FAILED, so only the first cause tells a bug from a disk fault.
 */
function isProgrammingError(error: Error): boolean {
  if (error instanceof TypeError || error instanceof RangeError || error instanceof ReferenceError) return true;
  return isError(error.cause) ? isProgrammingError(error.cause) : !("code" in error);
}
