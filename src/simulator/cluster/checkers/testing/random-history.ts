/**
 * Generates random histories of concurrent clients. Each call takes effect atomically between its invocation and its
 * response, so the histories satisfy all guarantees.
 */
import { SeededRandom } from "../../../../server/consensus/random.ts";
import type { WatchEvent } from "../../../../shared/wire/kv.ts";
import type {
  Call,
  ClientRequest,
  CommittedChange,
  CommittedLease,
  EventTime,
  GuardedWrite,
  History,
  Outcome,
  ReferenceHistory,
} from "../../history.ts";
import { isKvRequest, isSerializable, type KvRequest } from "../client-calls.ts";
import { PlainStore } from "./plain-store.ts";
import { RandomRequests } from "./random-requests.ts";
import { compare, put, read, remove, txn } from "./requests.ts";
import { SimpleWatch } from "./simple-watch.ts";

export interface RandomHistoryOptions {
  readonly seed: number;
  readonly calls: number;
  readonly clients?: number;
  readonly keys?: number;
  /** The probability that a call times out with an unknown outcome. */
  readonly unknown?: number;
  /** If true, the history also contains leases, locks, compactions, watches and serializable reads. */
  readonly isRich?: boolean;
}

export interface RandomHistory {
  readonly history: History;
  readonly reference: ReferenceHistory;
}

const MEMBERS = [1n, 2n, 3n] as const;
const DRIFT = 0.01;
const TTL = 1;
const LOCKS = ["lock/a", "lock/b"] as const;
const OUT_OF_RANGE = 11;

export function randomHistory(options: RandomHistoryOptions): RandomHistory {
  return new HistoryGenerator(options).run();
}

interface Lease {
  readonly id: bigint;
  readonly granted: EventTime;
  deadline: number;
  revoked: EventTime | null;
  revokedRevision: number | null;
}

interface Client {
  readonly id: number;
  readonly member: (typeof MEMBERS)[number];
  call: Call | null;
  /** The outcome that the call will return, or null until the call has taken effect. */
  outcome: Outcome | null;
  lease: bigint | null;
  fence: { readonly lock: string; readonly revision: number } | null;
}

class HistoryGenerator {
  readonly #options: Required<RandomHistoryOptions>;
  readonly #random: SeededRandom;
  readonly #requests: RandomRequests;
  readonly #store = new PlainStore();
  readonly #clients: Client[];
  readonly #calls: Call[] = [];
  /** Calls that timed out before taking effect, and may still take effect later. */
  readonly #lost: Call[] = [];
  readonly #changes: CommittedChange[] = [];
  readonly #leases: Lease[] = [];
  readonly #compactions: { revision: number; committed: EventTime }[] = [];
  readonly #watches: SimpleWatch[] = [];
  readonly #guardedWrites: GuardedWrite[] = [];
  readonly #fences = new Map<string, number>();
  /** The revision that each member has applied. */
  readonly #applied = new Map<bigint, number>(MEMBERS.map((member) => [member, 1]));
  #compacted = -1;
  #at = 0;
  #order = 0;

  constructor(options: RandomHistoryOptions) {
    this.#options = { clients: 8, keys: 30, unknown: 0.03, isRich: true, ...options };
    this.#random = new SeededRandom(options.seed);
    this.#requests = new RandomRequests(this.#random, this.#options.keys);
    this.#clients = Array.from({ length: this.#options.clients }, (_, id) => ({
      id,
      member: MEMBERS[id % MEMBERS.length] ?? 1n,
      call: null,
      outcome: null,
      lease: null,
      fence: null,
    }));
  }

  run(): RandomHistory {
    while (this.#calls.length < this.#options.calls) this.#step();
    const leases = this.#leases.map(({ deadline: _, ...lease }): CommittedLease => ({ ...lease, ttl: TTL }));
    return {
      history: {
        calls: this.#calls,
        watches: this.#watches.map(({ record }) => record),
        guardedWrites: this.#guardedWrites,
        clockDrift: DRIFT,
      },
      reference: { changes: this.#changes, leases, compactions: this.#compactions },
    };
  }

  #tick(): EventTime {
    this.#at += this.#random.below(3);
    this.#order += 1;
    return { at: this.#at, order: this.#order };
  }

  #step(): void {
    const random = this.#random;
    const client = this.#clients[random.below(this.#clients.length)] as Client;
    if (client.call === null) this.#invoke(client);
    else if (client.outcome !== null) this.#return(client, client.outcome);
    else if (random.bernoulli(this.#options.unknown)) this.#timeOut(client, client.call);
    else client.outcome = this.#perform(client, client.call);
    if (this.#lost.length > 0 && random.bernoulli(0.01)) this.#performLost();
    if (!this.#options.isRich) return;
    for (const member of MEMBERS) if (random.bernoulli(0.3)) this.#applied.set(member, this.#store.revision);
    this.#expire();
    if (random.bernoulli(0.01)) this.#watch(client);
    for (const watch of this.#watches) if (random.bernoulli(0.1)) this.#deliver(watch);
    if (client.fence !== null && random.bernoulli(0.3)) this.#writeGuarded(client, client.fence);
  }

  #invoke(client: Client): void {
    const id = this.#calls.length + 1;
    const request = this.#request(client, id);
    client.call = {
      id,
      client: client.id,
      member: client.member,
      incarnation: 1,
      request,
      invoked: this.#tick(),
      returned: null,
      outcome: null,
    };
    client.outcome = null;
    this.#calls.push(client.call);
  }

  #request(client: Client, id: number): ClientRequest {
    const random = this.#random;
    const plain = this.#requests.next(id, this.#store.revision);
    if (!this.#options.isRich || random.bernoulli(0.7)) return plain;
    if (client.lease === null) return { type: "leaseGrant", id: BigInt(id), ttl: TTL };
    const { lease } = client;
    const lock = LOCKS[random.below(LOCKS.length)] ?? LOCKS[0];
    const value = `#${id}#`;
    switch (random.below(10)) {
      case 0:
        return { type: "leaseRevoke", id: lease };
      case 1:
      case 2:
        return { type: "leaseKeepAlive", id: lease };
      case 3:
        return put(`lease/${random.below(4)}`, value, { lease });
      case 4:
        return txn([compare(lock, "version")], [put(lock, value, { lease })], [read(lock)]);
      case 5:
        return client.fence === null ? read("lease/", { rangeEnd: "lease0" }) : remove(client.fence.lock);
      case 6:
        return random.bernoulli(0.1)
          ? { type: "compact", revision: 1 + random.below(this.#store.revision) }
          : read(lock);
      default:
        return read("k", { rangeEnd: "m", serializable: true });
    }
  }

  #return(client: Client, outcome: Outcome): void {
    const { call } = client;
    client.call = null;
    if (call === null) return;
    call.returned = this.#tick();
    call.outcome = outcome;
    if (outcome.type !== "succeeded") return;
    const { result, revision } = outcome;
    if (result.type === "leaseGrant" && call.request.type === "leaseGrant") client.lease = call.request.id;
    if (result.type === "leaseRevoke" || (result.type === "leaseKeepAlive" && result.ttl === 0)) client.lease = null;
    if (call.request.type !== "txn" || result.type !== "txn" || !result.result.succeeded) return;
    const lock = LOCKS.find((key) => call.request.type === "txn" && call.request.request.compare[0]?.key === key);
    if (lock !== undefined) client.fence = { lock, revision };
  }

  #timeOut(client: Client, call: Call): void {
    const timestamp = this.#tick();
    client.call = null;
    call.returned = timestamp;
    call.outcome = { type: "unknown", message: "timed out" };
    if (this.#random.bernoulli(0.3)) this.#perform(client, call);
    else if (this.#random.bernoulli(0.5)) this.#lost.push(call);
  }

  #performLost(): void {
    const [call] = this.#lost.splice(this.#random.below(this.#lost.length), 1);
    const client = call === undefined ? undefined : this.#clients[call.client];
    if (call !== undefined && client !== undefined) this.#perform(client, call);
  }

  /** Applies the call to the store and returns its outcome. */
  #perform(client: Client, call: Call): Outcome {
    const { request } = call;
    if (isKvRequest(request)) return this.#performKv(client, request);
    const success = (result: Extract<Outcome, { type: "succeeded" }>["result"]): Outcome => ({
      type: "succeeded",
      revision: this.#store.revision,
      result,
    });
    switch (request.type) {
      case "compact":
        if (request.revision <= this.#compacted) return refused(OUT_OF_RANGE, "required revision has been compacted");
        this.#compacted = request.revision;
        this.#compactions.push({ revision: request.revision, committed: this.#tick() });
        return success({ type: "compact" });
      case "leaseGrant": {
        const granted = this.#tick();
        const deadline = granted.at + 1_000 * TTL;
        this.#leases.push({ id: request.id, granted, deadline, revoked: null, revokedRevision: null });
        return success({ type: "leaseGrant", ttl: TTL });
      }
      case "leaseRevoke": {
        const lease = this.#lease(request.id);
        if (lease === null) return refused(5, "requested lease not found");
        this.#revoke(lease);
        return success({ type: "leaseRevoke" });
      }
      case "leaseKeepAlive": {
        const lease = this.#lease(request.id);
        if (lease !== null) lease.deadline = this.#at + 1_000 * TTL;
        return success({ type: "leaseKeepAlive", ttl: lease === null ? 0 : TTL });
      }
    }
  }

  #performKv(client: Client, request: KvRequest): Outcome {
    if (isSerializable(request) && request.type === "range") {
      const revision = this.#applied.get(client.member) ?? 1;
      const result = this.#store.range({ ...request.request, revision });
      return { type: "succeeded", revision, result: { type: "range", result } };
    }
    const lease = request.type === "put" ? request.request.lease : this.#leaseOfLock(request);
    if (lease !== 0n && this.#lease(lease) === null) return refused(5, "requested lease not found");
    if (readsCompacted(request, this.#compacted)) return refused(OUT_OF_RANGE, "required revision has been compacted");
    const applied = this.#store.apply(request);
    if (applied === null) return refused(3, "key not found");
    this.#commit(applied.events, null);
    return { type: "succeeded", revision: applied.revision, result: applied.result };
  }

  #leaseOfLock(request: KvRequest): bigint {
    if (request.type !== "txn") return 0n;
    const [op] = request.request.success;
    return op?.type === "put" ? op.request.lease : 0n;
  }

  #commit(events: readonly WatchEvent[], revokedLease: bigint | null): void {
    if (events.length === 0) return;
    const revision = this.#store.revision;
    this.#changes.push({ revision, events, index: revision + 3, committed: this.#tick(), revokedLease });
  }

  #lease(id: bigint): Lease | null {
    return this.#leases.find((lease) => lease.id === id && lease.revoked === null) ?? null;
  }

  #revoke(lease: Lease): void {
    this.#commit(this.#store.revoke(lease.id), lease.id);
    lease.revoked = this.#changes.at(-1)?.revokedLease === lease.id ? this.#lastCommitted() : this.#tick();
    lease.revokedRevision = this.#store.revision;
  }

  #lastCommitted(): EventTime {
    return this.#changes.at(-1)?.committed ?? this.#tick();
  }

  #expire(): void {
    for (const lease of this.#leases) {
      if (lease.revoked === null && lease.deadline <= this.#at && this.#random.bernoulli(0.3)) this.#revoke(lease);
    }
  }

  #watch(client: Client): void {
    const random = this.#random;
    const start = random.bernoulli(0.5) ? 0 : 1 + random.below(this.#store.revision + 5);
    const range = random.bernoulli(0.5)
      ? { key: "key/", rangeEnd: "key0" }
      : { key: `key/${String(random.below(this.#options.keys)).padStart(3, "0")}`, rangeEnd: "" };
    const flags = { prevKv: random.bernoulli(0.5), noPut: random.bernoulli(0.1), noDelete: random.bernoulli(0.1) };
    const record = { client: client.id, member: client.member, ...range, startRevision: start, ...flags };
    this.#watches.push(new SimpleWatch(record, this.#tick(), this.#store.revision));
  }

  #deliver(watch: SimpleWatch): void {
    const upTo = watch.next + this.#random.below(20);
    watch.deliver(this.#changes, Math.min(upTo, this.#store.revision), this.#compacted, this.#random, () =>
      this.#tick(),
    );
  }

  #writeGuarded(client: Client, { lock, revision }: { readonly lock: string; readonly revision: number }): void {
    const newest = this.#fences.get(lock) ?? 0;
    const accepted = revision >= newest;
    this.#guardedWrites.push({ lock, client: client.id, fence: revision, timestamp: this.#tick(), accepted });
    if (accepted) this.#fences.set(lock, revision);
    else client.fence = null;
  }
}

function refused(code: number, message: string): Outcome {
  return { type: "refused", code, message };
}

/**
 * Returns true if any branch of the request reads a compacted revision. This generator then rejects the whole request,
 * whichever branch it would take.
 */
function readsCompacted(request: KvRequest, compacted: number): boolean {
  const ops = request.type === "txn" ? [...request.request.success, ...request.request.failure] : [request];
  return ops.some((op) => {
    if (op.type === "txn") return readsCompacted(op, compacted);
    return op.type === "range" && op.request.revision > 0 && op.request.revision < compacted;
  });
}
