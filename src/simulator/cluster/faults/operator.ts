/** A simulated operator that adds, promotes, removes and replaces members, and retries changes that fail. */

import { isError } from "../../../errors.ts";
import type { Replica } from "../../../server/replica/interface.ts";
import type { WorldMember } from "../world/member.ts";
import type { World } from "../world/world.ts";

const RETRY_DELAY_MS = 400;
/** A new voter is started after this time, even if the request to add it has had no response. */
const VOTER_START_DELAY_MS = 2_000;
/** A change is abandoned after this many attempts. */
const MAX_ATTEMPTS = 40;

export class Operator {
  readonly #world: World;
  /** True while a membership change is in progress. The operator makes only one at a time. */
  busy = false;
  #stopped = false;

  constructor(world: World) {
    this.#world = world;
  }

  /** Starts no further attempts, and abandons the change in progress. */
  stop(): void {
    this.#stopped = true;
  }

  addVoter(done: () => void): void {
    const slot = this.#world.members.length;
    const peerUrls = [this.#world.peerUrl(slot)];
    const joined = this.#world.join();
    // In a single-member cluster, the request gets no response until the second member is running.
    this.#world.later(VOTER_START_DELAY_MS, () => joined.start());
    this.#change(
      `add voter m${slot}`,
      (replica) => replica.changeMembership({ type: "add", peerUrls, learner: false }),
      () => this.#startMember(joined, done),
      () => this.#isMember(joined),
    );
  }

  addLearner(done: () => void): void {
    const slot = this.#world.members.length;
    const peerUrls = [this.#world.peerUrl(slot)];
    const joined = this.#world.join();
    this.#change(
      `add learner m${slot}`,
      (replica) => replica.changeMembership({ type: "add", peerUrls, learner: true }),
      (ok) => this.#startMember(joined, () => (ok ? this.#promote(joined, done) : done())),
      () => this.#isMember(joined),
    );
  }

  remove(member: WorldMember, done: (removed: boolean) => void): void {
    const { id } = member;
    this.#change(
      `remove ${member.name}`,
      (replica) => replica.changeMembership({ type: "remove", id }),
      done,
      () => this.#world.observer.reference.keyspace.members.get(id) === null,
    );
  }

  transfer(to: WorldMember): void {
    const leader = this.#world.leader;
    if (leader === null || to.id === 0n) return;
    this.#world.trace.note("operator", `transfers leadership from ${leader.name} to ${to.name}`);
    leader.enter(() => {
      leader.replica?.transferLeadership(to.id).catch(() => {});
    });
  }

  #promote(member: WorldMember, done: () => void): void {
    const { id } = member;
    if (id === 0n) {
      this.#world.later(RETRY_DELAY_MS, () => (this.#stopped ? done() : this.#promote(member, done)));
      return;
    }
    this.#change(
      `promote ${member.name}`,
      (replica) => replica.changeMembership({ type: "promote", id }),
      () => done(),
      () => this.#world.observer.reference.keyspace.members.get(id)?.isLearner === false,
    );
  }

  /**
   * Starts the new member regardless of the response to the request that adds it. The addition may already be in the
   * log, and a two-member cluster cannot commit until the new member is running.
   */
  #startMember(member: WorldMember, then: () => void): void {
    member.start();
    then();
  }

  /** Returns true if the member's addition is committed. An attempt that timed out may still have succeeded. */
  #isMember(member: WorldMember): boolean {
    const url = this.#world.peerUrl(member.slot);
    return this.#world.observer.reference.keyspace.members.list().some(({ peerUrls }) => peerUrls.includes(url));
  }

  #change(
    description: string,
    request: (replica: Replica) => Promise<unknown>,
    done: (ok: boolean) => void,
    isCommitted: () => boolean,
  ): void {
    const world = this.#world;
    let attempts = 0;
    const attempt = (): void => {
      if (isCommitted()) {
        world.trace.note("operator", `${description}: done`);
        return done(true);
      }
      if (this.#stopped || attempts++ >= MAX_ATTEMPTS) {
        world.trace.note("operator", `${description}: abandoned`);
        return done(false);
      }
      const member = world.leader;
      const retry = (reason: string): void => {
        world.trace.note("operator", `${description}: ${reason}`);
        world.later(RETRY_DELAY_MS, attempt);
      };
      const replica = member?.replica ?? null;
      if (member === null || replica === null) return retry("no leader");
      let settled = false;
      const retryOnce = (reason: string): void => {
        if (settled) return;
        settled = true;
        retry(reason);
      };
      member.enter(() => {
        request(replica).then(
          () => retryOnce("responded"),
          (error: unknown) => retryOnce(isError(error) ? error.message : String(error)),
        );
      });
      // The leader may crash or be paused, and never respond.
      world.later(10 * RETRY_DELAY_MS, () => retryOnce("no response"));
    };
    attempt();
  }
}
