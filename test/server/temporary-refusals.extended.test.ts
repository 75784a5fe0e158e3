/** Tests that the built-in client's long-running work outlasts a refusing proxy and a full store, on real servers. */
import assert from "node:assert/strict";
import { once } from "node:events";
import * as http2 from "node:http2";
import type { AddressInfo } from "node:net";
import { describe, type TestContext, test } from "node:test";
import { connect } from "../../src/api/connect.ts";
import type { Quorate } from "../../src/api/quorate.ts";
import {
  AlarmRequest_AlarmAction,
  AlarmType,
  Maintenance,
} from "../../src/shared/wire/gen/etcdserverpb/maintenance_pb.ts";
import { relay } from "../../src/work/forwarding/relay.ts";
import { ClusterUnderTest } from "../support/cluster.ts";
import { eventually } from "../support/eventually.ts";
import { missingTarget, type TargetName } from "../support/target.ts";

const WAIT = { withinMs: 15_000 };
const STATUSES = [404, 403, 502, 401, 500];

const warnings: (Error & { readonly code?: string })[] = [];
process.on("warning", (warning) => warnings.push(warning));

/** An HTTP/2 proxy that can respond to every request itself, with each of `STATUSES` in turn. */
async function startProxy(t: TestContext, endpoint: string) {
  const upstream = http2.connect(`http://${endpoint}`).on("error", () => undefined);
  const open = new Set<http2.ServerHttp2Stream>();
  let refusals: number | null = null;
  const server = http2.createServer().on("stream", (stream: http2.ServerHttp2Stream, headers) => {
    stream.on("error", () => undefined);
    if (refusals !== null)
      return stream.respond({ ":status": STATUSES[refusals++ % STATUSES.length] }, { endStream: true });
    const request = upstream.request(headers).on("error", () => stream.close());
    let trailers = {};
    open.add(stream);
    request.on("trailers", (received) => (trailers = received));
    request.on("response", (head) => {
      if (stream.closed) return;
      if ("grpc-status" in head) return stream.respond(head, { endStream: true });
      stream.respond(head, { waitForTrailers: true });
      request.pipe(stream.on("wantTrailers", () => stream.sendTrailers(trailers)));
    });
    stream.on("close", () => {
      open.delete(stream);
      request.close(http2.constants.NGHTTP2_CANCEL);
    });
    stream.pipe(request);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => {
    upstream.destroy();
    server.close();
  });
  return {
    endpoint: `127.0.0.1:${(server.address() as AddressInfo).port}`,
    refuse(): void {
      refusals = 0;
      for (const stream of open) stream.destroy(new Error("the proxy is reconfigured"));
    },
    heal: () => (refusals = null),
  };
}

/** Starts every kind of long-running work. Returns a function that checks that all of it still works. */
async function startWork(q: Quorate, other: Quorate): Promise<(round: string) => Promise<void>> {
  const seen = new Set<string>();
  const ended: unknown[] = [];
  const follow = (work: Promise<unknown>): void =>
    void work
      .then(
        () => "ended",
        (error: unknown) => error,
      )
      .then((why) => ended.push(why));
  const each = async <T>(values: AsyncIterable<T>, describeValue: (value: T) => string): Promise<void> => {
    for await (const value of values) seen.add(describeValue(value));
  };
  follow(q.election("e").keepLeading((_, signal) => once(signal, "abort"), "me"));
  follow(each(q.election("other").observe(), (leader) => `leader ${leader?.value}`));
  follow(each(q.services.watch("other"), ({ instances }) => `instance ${instances[0]?.id}`));
  follow(q.queue("to").process(async ({ value }) => void seen.add(`message ${value}`)).ended);
  follow(relay(q.queue("from"), q.queue("to")).ended);
  follow(
    q
      .topic("t")
      .group("g")
      .process(async ({ value }) => void seen.add(`record ${value}`)).ended,
  );
  follow(q.tasks.define("job", (input: string) => void seen.add(`task ${input}`)).start().ended);
  await q.services.register({ service: "own", id: "me", address: "127.0.0.1", port: 80 });
  return async (round) => {
    await using _leadership = await other.election("other").campaign(round);
    await using _registration = await other.services.register({
      service: "other",
      id: round,
      address: "127.0.0.1",
      port: 80,
    });
    await other.queue("from").send(round);
    await other.topic("t").publish(round);
    await other.tasks.type<string>("job").submit(round);
    await eventually(
      "all work makes progress",
      async () => {
        assert.deepEqual(ended, []);
        for (const kind of ["leader", "instance", "message", "record", "task"])
          assert.ok(seen.has(`${kind} ${round}`), kind);
        assert.equal((await other.election("e").leader())?.value, "me");
        assert.equal((await other.services.instances("own")).length, 1);
      },
      WAIT,
    );
  };
}

async function fill(q: Quorate): Promise<void> {
  for (let n = 0; n < 100; n++) await q.kv.put(`filler/${n}`, "x".repeat(50_000));
}

async function run(t: TestContext, target: TargetName, fault: "proxy" | "NOSPACE"): Promise<void> {
  const cluster = await ClusterUnderTest.start({
    size: 1,
    target,
    flags: target === "quorate" ? ["--quota-backend-bytes=2000000"] : [],
  });
  t.after(() => cluster.stop());
  const { client, endpoint } = cluster.member(0);
  const proxy = await startProxy(t, endpoint);
  await using other = await connect(endpoint, { sessionTtlMs: 120_000 });
  await using q = await connect(proxy.endpoint);
  const check = await startWork(q, other);
  const own = () => warnings.filter(({ message }) => message.startsWith(`${proxy.endpoint}: `));
  const memberID = (await client.status()).header?.memberId ?? 0n;
  const alarm = (action: AlarmRequest_AlarmAction) =>
    client.call(Maintenance.method.alarm, { action, memberID, alarm: AlarmType.NOSPACE });
  await check("before");

  if (fault === "proxy") proxy.refuse();
  else {
    // Quorate clears the alarm by itself unless it really is full.
    if (target === "quorate") await assert.rejects(fill(other), { code: "NO_SPACE" });
    else await alarm(AlarmRequest_AlarmAction.ACTIVATE);
    // Without its session, all work needs writes to continue.
    await other.store.revokeLease((await other.election("e").leader())?.lease ?? 0n);
  }
  await eventually("a warning", () => assert.equal(own().length, 1), WAIT);
  assert.match(own()[0]?.message ?? "", fault === "proxy" ? /HTTP status/ : /space exceeded/);
  assert.equal((await q.status()[Symbol.asyncIterator]().next()).value.is, "connecting");

  if (fault === "proxy") proxy.heal();
  else if (target === "quorate") await other.kv.delete({ prefix: "filler/" });
  else await alarm(AlarmRequest_AlarmAction.DEACTIVATE);
  await eventually("writes succeed", () => other.kv.put("probe", ""), WAIT);
  await check("after");
  await eventually(
    "the recovery",
    () =>
      assert.deepEqual(
        own().map(({ code }) => code),
        ["QUORATE_STALLED", "QUORATE_RECOVERED"],
      ),
    WAIT,
  );
}

describe("long-running work", { concurrency: true }, () => {
  for (const target of ["quorate", "etcd-current"] as const) {
    const skip = missingTarget(target);
    test(`outlasts a proxy that refuses with any status, on ${target}`, { skip }, (t) => run(t, target, "proxy"));
    test(`outlasts a NOSPACE alarm, on ${target}`, { skip }, (t) => run(t, target, "NOSPACE"));
  }
});
