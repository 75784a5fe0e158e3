/**
 * Caches the cluster state that every request needs: the leader, the epoch, and whether this member is a learner. The
 * cache is refreshed when the replica's status changes, instead of for each request.
 */
import type { MemberId } from "../../environment.ts";
import type { ResponseHeader } from "../../shared/wire/kv.ts";
import type { Replica } from "../replica/interface.ts";

export class ClusterView {
  readonly #replica: Replica;
  readonly #unsubscribe: () => void;
  readonly #handlers = new Set<() => void>();
  #leader: MemberId = 0n;
  #epoch = 0;
  #isLearner = false;

  constructor(replica: Replica) {
    this.#replica = replica;
    this.#unsubscribe = replica.onStatusChange(() => {
      this.#refresh();
      for (const handle of this.#handlers) handle();
    });
    this.#refresh();
  }

  /** The leader's ID, or 0n if no leader is known. */
  get leader(): MemberId {
    return this.#leader;
  }

  get hasLeader(): boolean {
    return this.#leader !== 0n;
  }

  get isLeader(): boolean {
    return this.#leader === this.#replica.memberId;
  }

  get isLearner(): boolean {
    return this.#isLearner;
  }

  /** Returns the header of a response at the given revision. */
  header(revision: number): ResponseHeader {
    const { clusterId, memberId } = this.#replica;
    return { clusterId, memberId, revision, raftTerm: this.#epoch };
  }

  /** Like `header`, but for the generated protobuf messages. The revision defaults to the current one. */
  wireHeader(revision: number = this.#replica.keyspace.revision): {
    clusterId: bigint;
    memberId: bigint;
    revision: bigint;
    raftTerm: bigint;
  } {
    const { clusterId, memberId } = this.#replica;
    return { clusterId, memberId, revision: BigInt(revision), raftTerm: BigInt(this.#epoch) };
  }

  /** Calls `handle` whenever the cached state may have changed. Returns a function that unsubscribes. */
  onChange(handle: () => void): () => void {
    this.#handlers.add(handle);
    return () => this.#handlers.delete(handle);
  }

  close(): void {
    this.#unsubscribe();
    this.#handlers.clear();
  }

  #refresh(): void {
    const { leader, epoch, membership } = this.#replica.status().engine;
    this.#leader = leader;
    this.#epoch = epoch;
    this.#isLearner = membership.learners.includes(this.#replica.memberId);
  }
}
