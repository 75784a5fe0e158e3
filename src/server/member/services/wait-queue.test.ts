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
import { SpaceGuard } from "../quota.ts";
import { execute } from "../service-context.ts";
import { FakeReplica } from "../testing/fake-replica.ts";
import { SteppedClock } from "../testing/harness.ts";
import { Line, type Place } from "./wait-queue.ts";

const turn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));
const turns = async (): Promise<void> => {
  for (let count = 0; count < 20; count++) await turn();
};

/** Members that share a log. One that is cut off hears and says nothing until it is back. */
class Member extends FakeReplica {
  readonly line: Line;
  readonly #log: Uint8Array[];
  readonly #others: Member[];
  /** What it proposes is answered with a time-out, and made when this is called. */
  late: (() => void) | null = null;
  #heard = 0;
  #unsaid: (() => void)[] | null = null;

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
    this.line = new Line(
      context,
      new SpaceGuard(this, 0),
      new TextEncoder().encode("door"),
      access.callerOf(new Caller()),
    );
  }

  /** Applies the next entries that it has not heard of. */
  hear(count = Number.POSITIVE_INFINITY): CommandResult | null {
    let result: CommandResult | null = null;
    for (const command of this.#log.slice(this.#heard, this.#heard + count)) {
      this.#heard++;
      result = this.apply(command);
    }
    return result;
  }

  override propose(command: Uint8Array, done: (result: CommandResult) => void, options?: ProposeOptions): void {
    if (this.late !== null) {
      this.late = () => this.propose(command, options?.late ?? (() => undefined));
      return done({ type: "error", revision: 0, error: etcdErrors.timeout() });
    }
    this.#say(() => {
      if (this.failWith !== null) return done({ type: "error", revision: 0, error: this.failWith });
      this.#log.push(command);
      const result = this.hear();
      for (const other of this.#others) if (other.#unsaid === null) other.hear();
      if (result !== null) done(result);
    });
  }

  override linearize(done: (error: null) => void): void {
    this.#say(() => done(null));
  }

  cutOff(): void {
    this.#unsaid = [];
  }

  comeBack(): void {
    const unsaid = this.#unsaid ?? [];
    this.#unsaid = null;
    this.hear();
    for (const say of unsaid) say();
  }

  #say(say: () => void): void {
    if (this.#unsaid === null) setImmediate(say);
    else this.#unsaid.push(say);
  }
}

class Caller implements Call {
  readonly path = "";
  cancelled = false;
  readonly #handles: (() => void)[] = [];

  metadata(): null {
    return null;
  }

  inTurn(run: () => void): void {
    run();
  }

  onCancel(handle: () => void): void {
    this.#handles.push(handle);
  }

  giveUp(): void {
    this.cancelled = true;
    for (const handle of this.#handles) handle();
  }
}

/** A call for the lock, and what has become of it. */
class Taking extends Caller {
  place: Place | null = null;
  error: Error | null = null;

  constructor({ line }: Member, lease: LeaseId) {
    super();
    line.take(lease, "", this).then(
      (place) => {
        this.place = place;
      },
      (error: Error) => {
        this.error = error;
      },
    );
  }
}

interface Scene {
  readonly clock: SteppedClock;
  readonly a: Member;
  readonly b: Member;
  /** Of lease 1, which has the lock. */
  readonly held: Place;
}

/** Two members, leases 1 to 4, and 1 has the lock. */
async function scene(): Promise<Scene> {
  const clock = new SteppedClock();
  const log: Uint8Array[] = [];
  const members: Member[] = [];
  const [a, b] = [new Member(clock, log, members), new Member(clock, log, members)];
  members.push(a, b);
  for (const id of [1n, 2n, 3n, 4n]) await execute(b, encodeCommand({ type: "leaseGrant", id, ttl: 60 }));
  const held = await b.line.take(1n, "", new Caller());
  return { clock, a, b, held };
}

const stands = ({ keyspace }: Member, lease: LeaseId): boolean => [...keyspace.leases.keys(lease)].length > 0;

test("a caller that comes again at another member keeps its place, whatever the first one does later", async () => {
  const { a, b, held } = await scene();
  const first = new Taking(a, 2n);
  await turns();
  a.cutOff();
  first.giveUp();
  const again = new Taking(b, 2n);
  const next = new Taking(b, 3n);
  await turns();
  await b.line.leave(held);
  await turns();
  assert.ok(again.place !== null);
  a.comeBack();
  await turns();
  assert.ok(stands(b, 2n), "who has the lock has it still");
  assert.deepEqual([next.place, next.error], [null, null]);
  await b.line.leave(again.place);
  await turns();
  assert.ok(next.place !== null);
});

test("a call that came too late to be heard takes no place from the next one", async () => {
  const { a, b, held } = await scene();
  a.cutOff();
  const first = new Taking(a, 2n);
  first.giveUp();
  const again = new Taking(b, 2n);
  await turns();
  a.comeBack();
  await turns();
  await b.line.leave(held);
  await turns();
  assert.ok(again.place !== null);
  assert.match(first.error?.message ?? "", /the client canceled the request/);
});

test("a place that a dead member left behind goes with the call that found it", async () => {
  const { a, b, held } = await scene();
  new Taking(a, 2n);
  await turns();
  a.cutOff();
  const again = new Taking(b, 2n);
  const next = new Taking(b, 3n);
  await turns();
  again.giveUp();
  await turns();
  assert.equal(stands(b, 2n), false);
  await b.line.leave(held);
  await turns();
  assert.ok(next.place !== null);
});

test("who gives up and comes again at once waits in line", async () => {
  const { b, held } = await scene();
  const first = new Taking(b, 2n);
  await turns();
  first.giveUp();
  const again = new Taking(b, 2n);
  await turns();
  assert.deepEqual([again.place, again.error], [null, null]);
  await b.line.leave(held);
  await turns();
  assert.ok(again.place !== null);
});

test("two calls of one lease have the lock together, and neither takes it from the other by giving up", async () => {
  const { a, b, held } = await scene();
  const one = new Taking(b, 2n);
  await turns();
  const two = new Taking(a, 2n);
  await turns();
  a.cutOff();
  two.giveUp();
  await b.line.leave(held);
  await turns();
  assert.ok(one.place !== null);
  a.comeBack();
  await turns();
  assert.ok(stands(b, 2n), "what was written late is not taken for the newest");

  const [three, four] = [new Taking(a, 3n), new Taking(b, 3n)];
  await turns();
  await b.line.leave(one.place);
  await turns();
  assert.ok(three.place !== null && four.place !== null);
  new Taking(a, 3n).giveUp();
  await turns();
  assert.ok(stands(b, 3n), "a lock that was had before is not given up");
});

test("a member that is cut off tells nobody of a lock that is lost already", async () => {
  const { a, b, held } = await scene();
  const waiting = new Taking(a, 2n);
  const next = new Taking(b, 3n);
  await turns();
  a.cutOff();
  await b.line.leave(held);
  await execute(b, encodeCommand({ type: "leaseRevoke", id: 2n }));
  await turns();
  assert.ok(next.place !== null);
  a.hear(1);
  await turns();
  assert.equal(waiting.place, null);
  a.comeBack();
  await turns();
  assert.match(waiting.error?.message ?? "", /^mutex: session is expired$/);
});

test("who loses its place hears of it while others are still before it", async () => {
  const { b } = await scene();
  const waiting = new Taking(b, 2n);
  await turns();
  await execute(b, encodeCommand({ type: "leaseRevoke", id: 2n }));
  await turns();
  assert.match(waiting.error?.message ?? "", /^mutex: session is expired$/);
});

test("a place that can't be left while there is no leader is left later", async () => {
  const { b, clock } = await scene();
  const waiting = new Taking(b, 2n);
  await turns();
  b.failWith = etcdErrors.noLeader();
  waiting.giveUp();
  await turns();
  assert.ok(stands(b, 2n));
  b.failWith = null;
  clock.advance(1_000);
  await turns();
  assert.equal(stands(b, 2n), false);
});

test("a call that took too long leaves no place behind, nor takes one from another call", async () => {
  const { a, b, held } = await scene();
  for (const comesAgain of [false, true]) {
    a.late = () => undefined;
    const first = new Taking(a, 2n);
    await turns();
    assert.match(first.error?.message ?? "", /request timed out/);
    const again = comesAgain ? new Taking(b, 2n) : null;
    const write = a.late;
    a.late = null;
    write();
    await turns();
    assert.equal(stands(b, 2n), comesAgain);
    again?.giveUp();
    await turns();
  }
  await b.line.leave(held);
  const next = new Taking(b, 3n);
  await turns();
  assert.ok(next.place !== null);
  a.late = () => undefined;
  new Taking(a, 3n);
  await turns();
  const write = a.late;
  a.late = null;
  write();
  await turns();
  assert.ok(stands(b, 3n), "who has the lock has it still");
});
