/** Builds histories for tests. The test controls when each call is invoked, takes effect and returns. */
import type { LeaseId, WatchEvent } from "../../../../shared/wire/kv.ts";
import type {
  Call,
  ClientRequest,
  ClientResult,
  CommittedChange,
  CommittedLease,
  EventTime,
  GuardedWrite,
  History,
  Outcome,
  ReferenceHistory,
  WatchMessage,
  WatchRecord,
} from "../../history.ts";
import { isKvRequest } from "../client-calls.ts";
import { PlainStore } from "./plain-store.ts";

type WithoutTime<Message> = Message extends unknown ? Omit<Message, "timestamp"> : never;

export class HistoryBuilder {
  /** The current time in milliseconds. Each event advances it by 1, and tests may set it directly. */
  at = 0;
  readonly store: PlainStore = new PlainStore();
  readonly calls: Call[] = [];
  readonly watches: WatchRecord[] = [];
  readonly guardedWrites: GuardedWrite[] = [];
  readonly changes: CommittedChange[] = [];
  readonly leases: CommittedLease[] = [];
  readonly compactions: { revision: number; committed: EventTime }[] = [];
  clockDrift = 0.01;
  readonly #effects = new Map<Call, Outcome>();
  #order = 0;

  get history(): History {
    const { calls, watches, guardedWrites, clockDrift } = this;
    return { calls, watches, guardedWrites, clockDrift };
  }

  get reference(): ReferenceHistory {
    const { changes, leases, compactions } = this;
    return { changes, leases, compactions };
  }

  tick(): EventTime {
    this.at += 1;
    this.#order += 1;
    return { at: this.at, order: this.#order };
  }

  invoke(client: number, request: ClientRequest, member: bigint = 1n): Call {
    const id = this.calls.length + 1;
    const invoked = this.tick();
    const call: Call = { id, client, member, incarnation: 1, request, invoked, returned: null, outcome: null };
    this.calls.push(call);
    return call;
  }

  /** Applies the call to the store and saves its outcome. Does not complete the call. */
  perform(call: Call): void {
    const result = this.#apply(call.request);
    const outcome: Outcome =
      result === null
        ? { type: "refused", code: 3, message: "refused" }
        : { type: "succeeded", revision: this.store.revision, result };
    this.#effects.set(call, outcome);
  }

  /** Completes the call with `outcome`, or by default with the result of `perform`. */
  return(call: Call, outcome: Outcome | null = null): void {
    call.returned = this.tick();
    call.outcome = outcome ?? this.#effects.get(call) ?? null;
  }

  /** Completes the call with an unknown outcome. */
  timeOut(call: Call): void {
    this.return(call, { type: "unknown", message: "timed out" });
  }

  /** Invokes, performs and completes a call. */
  run(client: number, request: ClientRequest, member: bigint = 1n): Call {
    const call = this.invoke(client, request, member);
    this.perform(call);
    this.return(call);
    return call;
  }

  /** Records a call with the given response, without applying it to the store. */
  fakeCall(client: number, request: ClientRequest, revision: number, result: ClientResult, member: bigint = 1n): Call {
    const call = this.invoke(client, request, member);
    this.return(call, { type: "succeeded", revision, result });
    return call;
  }

  commit(events: readonly WatchEvent[], revokedLease: LeaseId | null = null): void {
    if (events.length === 0) return;
    const { revision } = this.store;
    this.changes.push({ revision, events, index: revision, committed: this.tick(), revokedLease });
  }

  grant(id: LeaseId, ttl: number): void {
    this.leases.push({ id, ttl, granted: this.tick(), revoked: null, revokedRevision: null });
  }

  /** Revokes or expires the lease, and deletes its keys. */
  endLease(id: LeaseId): void {
    const events = this.store.revoke(id);
    this.commit(events, id);
    const at = this.leases.findLastIndex((lease) => lease.id === id);
    const lease = this.leases[at];
    if (lease === undefined) return;
    const revoked = (events.length > 0 ? this.changes.at(-1)?.committed : undefined) ?? this.tick();
    this.leases[at] = { ...lease, revoked, revokedRevision: this.store.revision };
  }

  watch(more: Partial<Omit<WatchRecord, "messages">> = {}): WatchRecord {
    const record: WatchRecord = {
      client: 1,
      member: 1n,
      key: "a",
      rangeEnd: "z",
      startRevision: 0,
      prevKv: false,
      noPut: false,
      noDelete: false,
      ended: null,
      ...more,
      messages: [],
    };
    this.watches.push(record);
    return record;
  }

  deliver({ messages }: WatchRecord, message: WithoutTime<WatchMessage>): void {
    messages.push({ ...message, timestamp: this.tick() });
  }

  /** Returns all events of revisions `from` to `to`, inclusive, without previous versions. */
  events(from: number, to: number = from): WatchEvent[] {
    return this.changes
      .filter(({ revision }) => revision >= from && revision <= to)
      .flatMap(({ events }) => events.map((event) => ({ ...event, prevKv: null })));
  }

  writeGuarded(lock: string, client: number, fence: number, accepted: boolean): void {
    this.guardedWrites.push({ lock, client, fence, accepted, timestamp: this.tick() });
  }

  #apply(request: ClientRequest): ClientResult | null {
    if (isKvRequest(request)) {
      const applied = this.store.apply(request);
      if (applied !== null) this.commit(applied.events);
      return applied?.result ?? null;
    }
    switch (request.type) {
      case "compact":
        this.compactions.push({ revision: request.revision, committed: this.tick() });
        return { type: "compact" };
      case "leaseGrant":
        this.grant(request.id, request.ttl);
        return { type: "leaseGrant", ttl: request.ttl };
      case "leaseRevoke":
        this.endLease(request.id);
        return { type: "leaseRevoke" };
      case "leaseKeepAlive": {
        const lease = this.leases.findLast(({ id }) => id === request.id);
        return { type: "leaseKeepAlive", ttl: lease === undefined || lease.revoked !== null ? 0 : lease.ttl };
      }
    }
  }
}
