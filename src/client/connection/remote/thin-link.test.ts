/** A store, the gRPC client and the gRPC server on a link of limited bandwidth, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Clock } from "../../../environment.ts";
import { GrpcClient } from "../../../shared/grpc/client/grpc-client.ts";
import { FlushScheduler } from "../../../shared/grpc/http2/flush-scheduler.ts";
import { Slab } from "../../../shared/grpc/http2/slab.ts";
import { GrpcServer } from "../../../shared/grpc/server.ts";
import { pipe } from "../../../shared/grpc/testing/pipe.ts";
import * as methods from "../../../shared/wire/methods.ts";
import { rangeRequest } from "../../../shared/wire/range-request.ts";
import { asTransfer } from "../../context/admission.ts";
import { OperationContext } from "../../context/operation-context.ts";
import type { Channel } from "../channel.ts";
import { GrpcChannel } from "../grpc/grpc-channel.ts";
import { ScriptedMember } from "./testing/scripted-member.ts";
import { putRequest, StoreFixture, watchRequest } from "./testing/store-fixture.ts";

const CHUNK_BYTES = 2_500;
/** 21 s at 25 kB/s. */
const LARGE = 2 ** 19;

/** An empty header, and an unknown field of `LARGE` bytes. It decodes as any response. */
const LARGE_RESPONSE = new Uint8Array(6 + LARGE);
LARGE_RESPONSE.set([0x0a, 0, 0x7a, 0x80, 0x80, 0x20]);
const SMALL_RESPONSE = LARGE_RESPONSE.slice(0, 2);

/** Reads and watches get a large response, puts a small one, and deletions none. */
class ThinMember extends ScriptedMember {
  requests = 0;
  chunkMs = 100;
  readonly #clock: Clock;

  constructor(endpoint: string, clock: Clock) {
    super(endpoint, clock);
    this.#clock = clock;
  }

  override dial(): Promise<Channel> {
    const clock = this.#clock;
    const soon = (run: () => void): void => void clock.after(this.chunkMs, () => this.frozen || run());
    const [near, far] = pipe({ clock: { soon } as Clock, nextChunkSize: () => CHUNK_BYTES });
    const counted = (response: Uint8Array): Uint8Array => {
      this.requests++;
      return response;
    };
    new GrpcServer({
      clock,
      maxReceiveBytes: 2 * LARGE,
      methods: [
        { kind: "unary", path: methods.range.path, handle: (_, __, respond) => respond(null, counted(LARGE_RESPONSE)) },
        { kind: "unary", path: methods.put.path, handle: (_, __, respond) => respond(null, counted(SMALL_RESPONSE)) },
        { kind: "unary", path: methods.deleteRange.path, handle: () => undefined },
        { kind: "bidi", path: methods.watch.path, handle: (call) => void call.write(counted(LARGE_RESPONSE)) },
      ],
    }).accept(far);
    return new Promise((resolve) => {
      const client = new GrpcClient(near, {
        clock,
        context: { slab: new Slab(), flushScheduler: new FlushScheduler(clock) },
        scheme: "http",
        authority: "test:1",
        maxMessageBytes: 2 * LARGE,
        keepaliveTimeMs: 10_000,
        keepaliveTimeoutMs: 5_000,
        onReady: () => resolve(channel),
        onShutdown: (reason) => channel.lose(reason),
      });
      const channel: GrpcChannel = new GrpcChannel({ endpoint: "thin", client, maxRequestBytes: 2 * LARGE, clock });
    });
  }
}

function setUp(size = 1) {
  const world = new StoreFixture();
  const members = Array.from({ length: size }, (_, at) => new ThinMember(`m${at}`, world.clock));
  const store = world.store(members, { dialStaggerMs: 2_000 });
  const step = new OperationContext(world.clock).callOptions();
  return {
    world,
    store,
    members,
    requests: () => members.reduce((sum, { requests }) => sum + requests, 0),
    download: (options = step) => store.range(rangeRequest("a"), options),
    upload: (options = step) => store.put(putRequest("a", "v".repeat(LARGE)), options),
    async msUntilRejected(call: Promise<unknown>): Promise<number> {
      const startedAt = world.clock.now();
      await assert.rejects(world.runUntil(call), { code: /TIMEOUT|OUTCOME_UNKNOWN/ });
      return Math.round(world.clock.now() - startedAt);
    },
  };
}

for (const transfer of ["download", "upload"] as const) {
  test(`a slow ${transfer} of an operation is sent once, to one member`, async () => {
    for (const options of [undefined, asTransfer(), { timeoutMs: 30_000 }]) {
      const link = setUp(3);
      await link.world.runUntil<unknown>(link[transfer](options));
      assert.equal(link.requests(), 1);
    }
  });

  test(`a slow ${transfer} ends at the caller's deadline, and at the default of a single request`, async () => {
    for (const options of [{}, { timeoutMs: 8_000 }, asTransfer({ timeoutMs: 8_000 })]) {
      const link = setUp();
      assert.equal(await link.msUntilRejected(link[transfer](options)), options.timeoutMs ?? 5_000);
    }
  });

  test(`a link that dies during a slow ${transfer} is noticed within one timeout`, async () => {
    const link = setUp();
    const call = link[transfer]();
    await link.world.advance(12_000);
    for (const member of link.members) member.frozen = true;
    const ms = await link.msUntilRejected(call);
    assert.ok(ms > 4_000 && ms <= 5_000, `${ms} ms`);
  });

  test(`large ${transfer}s on a fast link do not keep a stuck request alive`, async () => {
    const link = setUp();
    for (const member of link.members) member.chunkMs = 0.1;
    for (let at = 0; at < 8_000; at += 700) link.world.clock.after(at, () => void link[transfer]());
    const stuck = link.store.deleteRange({ key: "a", rangeEnd: "", prevKv: false }, asTransfer());
    assert.equal(await link.msUntilRejected(stuck), 5_000);
  });
}

test("a watch stream stays open while a large response arrives, and is replaced once it is silent", async () => {
  const { world, store, requests } = setUp(3);
  void store.watch(watchRequest("a"))[Symbol.asyncIterator]().next();
  await world.advance(30_000);
  assert.equal(requests(), 1);
  await world.advance(5_000);
  assert.equal(requests(), 2);
});
