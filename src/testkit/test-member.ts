import type { WorldMember } from "../simulator/cluster/world/member.ts";

/** The part of the cluster that a `TestMember` needs. */
export interface ClusterWaiter {
  /**
   * Advances virtual time until `condition` is true.
   *
   * @throws QuorateError `TIMEOUT` with `description` in its message
   */
  until(description: string, condition: () => boolean): Promise<void>;
}

/**
 * One member of a test cluster.
 *
 * @example
 * ```ts
 * const leader = cluster.leader;
 * leader?.crash();
 * await q.kv.put("a", "1"); // the others elect a leader meanwhile
 * await leader?.restart();
 * ```
 */
export class TestMember {
  readonly #member: WorldMember;
  readonly #waiter: ClusterWaiter;

  /** @internal Created by `TestCluster`. */
  constructor(member: WorldMember, waiter: ClusterWaiter) {
    this.#member = member;
    this.#waiter = waiter;
  }

  /** The member's name: `m0`, `m1`, … */
  get name(): string {
    return this.#member.name;
  }

  /** Whether the member is running and serving requests. */
  get up(): boolean {
    return this.#member.serving;
  }

  /** Whether the member is paused. */
  get paused(): boolean {
    return this.#member.paused;
  }

  /** Whether the member considers itself the leader. A partitioned leader may still do so after it is replaced. */
  get leads(): boolean {
    return this.up && this.#member.replica?.status().engine.role === "leader";
  }

  /** Kills the process, like `kill -9`: connections close and the disk is kept. The member is down until `restart`. */
  crash(): void {
    this.#member.supervised = false;
    this.#member.die(false);
  }

  /**
   * Simulates a power failure: unsynced data may be lost or torn, and connections go silent or are reset. The member is
   * down until `restart`.
   */
  powerOff(): void {
    this.#member.supervised = false;
    this.#member.die(true);
  }

  /** Restarts the member from its disk, crashing it first if it is running. Resolves when it serves requests. */
  async restart(): Promise<void> {
    if (this.#member.up) this.crash();
    this.#member.supervised = true;
    this.#member.start();
    await this.#waiter.until(`${this.name} to become ready`, () => this.#member.serving);
  }

  /** Pauses the process, like SIGSTOP. Incoming messages are delivered after `resume`. */
  pause(): void {
    this.#member.pause();
  }

  /** Resumes a paused member. */
  resume(): void {
    this.#member.resume();
  }
}
