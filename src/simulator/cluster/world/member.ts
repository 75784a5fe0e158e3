/**
 * One member of the simulated cluster, across all of its incarnations. It runs the production member on a simulated
 * machine. A supervisor restarts the process when it exits, as systemd or Kubernetes would.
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
import { fullStackOf } from "../stack-frames.ts";
import { MemberEndpoint } from "./member-endpoint.ts";

export type MemberState =
  /** No process. */
  | "down"
  | "starting"
  | "serving"
  /** A graceful shutdown is in progress. */
  | "stopping"
  /** Removed from the cluster, and never restarted. */
  | "removed"
  /** The data directory is too damaged for the member to recover by itself. An operator must replace the member. */
  | "refusing";

export interface WorldMemberEvents {
  /** Adds a lifecycle event to the trace. */
  onLifecycleEvent(member: WorldMember, description: string): void;
  /** Reports a property violation that was detected at this member alone. */
  violated(member: WorldMember, property: string, message: string): void;
  /** Called when the member exits because it learned that it was removed. */
  exitedAsRemoved(member: WorldMember): void;
  /** Called in the member's process as soon as it accepts calls. */
  serving?(member: WorldMember): void;
  stoppedCleanly?(member: WorldMember): void;
  logger(member: WorldMember): Logger;
}

/** The supervisor waits this long before it restarts a process that has exited. */
const RESTART_MS = 300;

export class WorldMember {
  readonly slot: number;
  readonly name: string;
  readonly machine: VirtualMachine;
  readonly endpoint: MemberEndpoint;
  /** The options for the next start. */
  options: MemberOptions;
  state: MemberState = "down";
  /** The running member, or null while the process is down or `assemble` has not completed. */
  running: RunningMember | null = null;
  /** The member ID, or 0 until the first successful start. */
  id: MemberId = 0n;
  cutFromClients = false;
  /** Whether the process is restarted after it exits by itself. False while a fault keeps it down. */
  supervised = true;
  /** True if a fault lost or corrupted data on the disk. The member may then legitimately refuse to start. */
  damaged = false;
  incarnations = 0;
  /** True if the last incarnation shut down cleanly, with everything on disk. */
  shutDownCleanly = false;
  /** The open client calls, which fail when the process dies. */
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

  /** Whether the process is running and accepts calls. */
  get serving(): boolean {
    return this.state === "serving" && this.#process?.alive === true;
  }

  /** Whether the process is running. */
  get up(): boolean {
    return this.#process?.alive === true;
  }

  get paused(): boolean {
    return this.#process?.paused === true;
  }

  /** The member's replica, or null while the process is down or `assemble` has not completed. */
  get replica(): GroupReplica | null {
    return this.running?.replica ?? null;
  }

  /** Returns the time on the member's own clock. */
  now(): number {
    return this.#clock?.now() ?? 0;
  }

  /** Runs a callback in the member's process. */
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
    this.#events.onLifecycleEvent(this, `starts, incarnation ${this.incarnations}`);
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
          this.#events.onLifecycleEvent(this, "is serving");
          this.#events.serving?.(this);
          void running.failed.then((error) => this.#handleExit(process, error));
        },
        (error: unknown) => this.#handleExit(process, error),
      );
    });
  }

  /** Kills the process, like `kill -9`. With `powerLoss`, unsynced writes are also lost or torn. */
  die(powerLoss: boolean): void {
    if (!this.up && !powerLoss) return;
    this.#events.onLifecycleEvent(this, powerLoss ? "loses power" : "is killed");
    if (powerLoss) this.machine.crash({ reset: this.incarnations % 2 === 0 });
    else this.machine.kill();
    this.#cleanUp();
  }

  /** Permanently shuts down a machine that never joined the cluster. */
  giveUp(): void {
    this.die(false);
    this.state = "removed";
  }

  /** Shuts the member down gracefully, like SIGTERM. Kills it if it is not serving. */
  terminate(): void {
    const { running } = this;
    const process = this.#process;
    if (running === null || process === null || !this.serving) {
      this.die(false);
      return;
    }
    this.state = "stopping";
    this.#events.onLifecycleEvent(this, "shutdown requested");
    process.enter(() => {
      running.stop().then(
        () => {
          if (process !== this.#process || !process.alive) return;
          this.#events.onLifecycleEvent(this, "stopped");
          this.machine.kill();
          this.#cleanUp();
          this.shutDownCleanly = true;
          this.#events.stoppedCleanly?.(this);
        },
        (error: unknown) => this.#handleExit(process, error),
      );
    });
  }

  /**
   * Reports a violation for a call that failed with an unexpected exception, which the member returned as an error
   * response. No injected fault should cause one.
   */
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

  /** Handles a process that exited by itself. */
  #handleExit(process: VirtualProcess, error: unknown): void {
    if (process !== this.#process || !process.alive) return;
    const text = isError(error) ? error.message : String(error);
    this.#events.onLifecycleEvent(this, `exits: ${text}`);
    const code = error instanceof QuorateError ? error.code : null;
    if (error instanceof InvariantViolation || !isError(error) || isProgrammingError(error)) {
      this.#events.violated(this, "invariants hold", `${this.name} stopped itself: ${fullStackOf(error)}`);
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
 * Returns true if the error indicates a bug. Every expected failure has a root cause with an error code, from the disk,
 * the network or Quorate. The log wraps any exception in STORAGE_FAILED, so only the root cause distinguishes a bug
 * from a disk fault.
 */
function isProgrammingError(error: Error): boolean {
  if (error instanceof TypeError || error instanceof RangeError || error instanceof ReferenceError) return true;
  return isError(error.cause) ? isProgrammingError(error.cause) : !("code" in error);
}
