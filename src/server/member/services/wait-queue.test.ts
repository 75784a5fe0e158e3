import assert from "node:assert/strict";
import { test } from "node:test";
import { etcdErrors } from "../../../shared/wire/etcd-errors.ts";
import type { LeaseId } from "../../../shared/wire/kv.ts";
import type { ProposeOptions } from "../../replica/interface.ts";
import { encodeCommand } from "../../state-machine/command.ts";
import type { CommandResult } from "../../state-machine/keyspace.ts";
import { Access } from "../access/access.ts";
import { ClusterView } from "../cluster-view.ts";
import type { Call } from "../grpc-listener.ts";
import { QuotaGuard } from "../quota.ts";
import { execute } from "../service-context.ts";
import { FakeReplica } from "../testing/fake-replica.ts";
import { SteppedClock } from "../testing/harness.ts";
import { type WaiterKey, WaitQueue } from "./wait-queue.ts";

const nextIteration = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));
const settle = async (): Promise<void> => {
  for (let count = 0; count < 20; count++) await nextIteration();
};

/**
 * A fake member that shares a log with other members. While partitioned, it applies no entries and delays its proposals
 * and reads.
 */
class Member extends FakeReplica {
  readonly queue: WaitQueue;
  readonly #log: Uint8Array[];
  readonly #others: Member[];
  /**
   * While this field is not null, each proposal fails with a timeout and replaces the field with a function that
   * commits the proposal late. A test must reset the field to null before it calls that function.
   */
  commitLate: (() => void) | null = null;
  #appliedCount = 0;
  #delayed: (() => void)[] | null = null;

  constructor(clock: SteppedClock, log: Uint8Array[], others: Member[]) {
    super(clock);
    this.#log = log;
    this.#others = others;
    const limits = {
      maxRequestBytes: 1_000,
      maxTxnOps: 128,
      quotaBytes: 0,
      minLeaseTtlSeconds: 2,
      progressIntervalMs: 1_000,
      maxWatchersPerStream: 1,
    };
    const random = { uint64: () => 99n } as never;
    const stopping = new AbortController().signal;
    const access = new Access(this, clock);
    const context = { replica: this, view: new ClusterView(this), clock, random, limits, access, stopping };
    this.queue = new WaitQueue(
      context,
      new QuotaGuard(this, 0),
      new TextEncoder().encode("door"),
      access.callerOf(new Caller()),
    );
  }

  /** Applies up to `count` further entries of the shared log. Returns the last result, or null if there were none. */
  applyLog(count = Number.POSITIVE_INFINITY): CommandResult | null {
    let result: CommandResult | null = null;
    for (const command of this.#log.slice(this.#appliedCount, this.#appliedCount + count)) {
      this.#appliedCount++;
      result = this.apply(command);
    }
    return result;
  }

  override propose(command: Uint8Array, done: (result: CommandResult) => void, options?: ProposeOptions): void {
    if (this.commitLate !== null) {
      this.commitLate = () => this.propose(command, options?.late ?? (() => undefined));
      return done({ type: "error", revision: 0, error: etcdErrors.timeout() });
    }
    this.#send(() => {
      if (this.failWith !== null) return done({ type: "error", revision: 0, error: this.failWith });
      this.#log.push(command);
      const result = this.applyLog();
      for (const other of this.#others) if (other.#delayed === null) other.applyLog();
      if (result !== null) done(result);
    });
  }

  override linearize(done: (error: null) => void): void {
    this.#send(() => done(null));
  }

  partition(): void {
    this.#delayed = [];
  }

  reconnect(): void {
    const delayed = this.#delayed ?? [];
    this.#delayed = null;
    this.applyLog();
    for (const action of delayed) action();
  }

  #send(action: () => void): void {
    if (this.#delayed === null) setImmediate(action);
    else this.#delayed.push(action);
  }
}

class Caller implements Call {
  readonly path = "";
  cancelled = false;
  readonly #cancelHandlers: (() => void)[] = [];

  metadata(): null {
    return null;
  }

  scheduleWork(run: () => void): void {
    run();
  }

  onCancel(handle: () => void): void {
    this.#cancelHandlers.push(handle);
  }

  cancel(): void {
    this.cancelled = true;
    for (const handle of this.#cancelHandlers) handle();
  }
}

/** A call that tries to acquire the lock, and records the outcome. */
class LockCall extends Caller {
  acquired: WaiterKey | null = null;
  error: Error | null = null;

  constructor({ queue }: Member, lease: LeaseId) {
    super();
    queue.acquire(lease, "", this).then(
      (acquired) => {
        this.acquired = acquired;
      },
      (error: Error) => {
        this.error = error;
      },
    );
  }
}

interface Fixture {
  readonly clock: SteppedClock;
  readonly a: Member;
  readonly b: Member;
  /** The key of lease 1, which holds the lock. */
  readonly held: WaiterKey;
}

/** Creates two members and leases 1 to 4. Lease 1 holds the lock. */
async function setUp(): Promise<Fixture> {
  const clock = new SteppedClock();
  const log: Uint8Array[] = [];
  const members: Member[] = [];
  const [a, b] = [new Member(clock, log, members), new Member(clock, log, members)];
  members.push(a, b);
  for (const id of [1n, 2n, 3n, 4n]) await execute(b, encodeCommand({ type: "leaseGrant", id, ttl: 60 }));
  const held = await b.queue.acquire(1n, "", new Caller());
  return { clock, a, b, held };
}

const hasKey = ({ keyspace }: Member, lease: LeaseId): boolean => [...keyspace.leases.keys(lease)].length > 0;

test("a lock call that is retried on another member keeps the lock even if the cancelled call's key deletion arrives late", async () => {
  const { a, b, held } = await setUp();
  const first = new LockCall(a, 2n);
  await settle();
  a.partition();
  first.cancel();
  const again = new LockCall(b, 2n);
  const next = new LockCall(b, 3n);
  await settle();
  await b.queue.leave(held);
  await settle();
  assert.ok(again.acquired !== null);
  a.reconnect();
  await settle();
  assert.ok(hasKey(b, 2n), "the holder's key still exists");
  assert.deepEqual([next.acquired, next.error], [null, null]);
  await b.queue.leave(again.acquired);
  await settle();
  assert.ok(next.acquired !== null);
});

test("a retried lock call acquires the lock even if the cancelled call's write arrives late", async () => {
  const { a, b, held } = await setUp();
  a.partition();
  const first = new LockCall(a, 2n);
  first.cancel();
  const again = new LockCall(b, 2n);
  await settle();
  a.reconnect();
  await settle();
  await b.queue.leave(held);
  await settle();
  assert.ok(again.acquired !== null);
  assert.match(first.error?.message ?? "", /the client canceled the request/);
});

test("cancelling a retried lock call deletes the waiter key that the original call created through a now unreachable member", async () => {
  const { a, b, held } = await setUp();
  new LockCall(a, 2n);
  await settle();
  a.partition();
  const again = new LockCall(b, 2n);
  const next = new LockCall(b, 3n);
  await settle();
  again.cancel();
  await settle();
  assert.equal(hasKey(b, 2n), false);
  await b.queue.leave(held);
  await settle();
  assert.ok(next.acquired !== null);
});

test("a call that retries immediately after a cancellation waits in the queue and then acquires the lock", async () => {
  const { b, held } = await setUp();
  const first = new LockCall(b, 2n);
  await settle();
  first.cancel();
  const again = new LockCall(b, 2n);
  await settle();
  assert.deepEqual([again.acquired, again.error], [null, null]);
  await b.queue.leave(held);
  await settle();
  assert.ok(again.acquired !== null);
});

test("two calls with the same lease share the lock, and cancelling one does not release it", async () => {
  const { a, b, held } = await setUp();
  const one = new LockCall(b, 2n);
  await settle();
  const two = new LockCall(a, 2n);
  await settle();
  a.partition();
  two.cancel();
  await b.queue.leave(held);
  await settle();
  assert.ok(one.acquired !== null);
  a.reconnect();
  await settle();
  assert.ok(hasKey(b, 2n), "a delayed deletion does not remove a key that was written again");

  const [three, four] = [new LockCall(a, 3n), new LockCall(b, 3n)];
  await settle();
  await b.queue.leave(one.acquired);
  await settle();
  assert.ok(three.acquired !== null && four.acquired !== null);
  new LockCall(a, 3n).cancel();
  await settle();
  assert.ok(hasKey(b, 3n), "a cancelled call does not release a lock that was already held");
});

test("a partitioned member does not grant the lock to a waiter whose lease was revoked", async () => {
  const { a, b, held } = await setUp();
  const waiting = new LockCall(a, 2n);
  const next = new LockCall(b, 3n);
  await settle();
  a.partition();
  await b.queue.leave(held);
  await execute(b, encodeCommand({ type: "leaseRevoke", id: 2n }));
  await settle();
  assert.ok(next.acquired !== null);
  a.applyLog(1);
  await settle();
  assert.equal(waiting.acquired, null);
  a.reconnect();
  await settle();
  assert.match(waiting.error?.message ?? "", /^mutex: session is expired$/);
});

test("a waiter whose lease is revoked fails without waiting for its predecessors", async () => {
  const { b } = await setUp();
  const waiting = new LockCall(b, 2n);
  await settle();
  await execute(b, encodeCommand({ type: "leaseRevoke", id: 2n }));
  await settle();
  assert.match(waiting.error?.message ?? "", /^mutex: session is expired$/);
});

test("a key deletion that fails for lack of a leader is retried", async () => {
  const { b, clock } = await setUp();
  const waiting = new LockCall(b, 2n);
  await settle();
  b.failWith = etcdErrors.noLeader();
  waiting.cancel();
  await settle();
  assert.ok(hasKey(b, 2n));
  b.failWith = null;
  clock.advance(1_000);
  await settle();
  assert.equal(hasKey(b, 2n), false);
});

test("a write that commits after its call timed out leaves no key behind, and does not remove another call's key", async () => {
  const { a, b, held } = await setUp();
  for (const retries of [false, true]) {
    a.commitLate = () => undefined;
    const first = new LockCall(a, 2n);
    await settle();
    assert.match(first.error?.message ?? "", /request timed out/);
    const again = retries ? new LockCall(b, 2n) : null;
    const write = a.commitLate;
    a.commitLate = null;
    write();
    await settle();
    assert.equal(hasKey(b, 2n), retries);
    again?.cancel();
    await settle();
  }
  await b.queue.leave(held);
  const next = new LockCall(b, 3n);
  await settle();
  assert.ok(next.acquired !== null);
  a.commitLate = () => undefined;
  new LockCall(a, 3n);
  await settle();
  const write = a.commitLate;
  a.commitLate = null;
  write();
  await settle();
  assert.ok(hasKey(b, 3n), "the holder's key still exists");
});
