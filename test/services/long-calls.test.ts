/** Clients that make few, long calls spread over the instances. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { type TestContext, test } from "node:test";
import { promisify } from "node:util";
import * as grpc from "@grpc/grpc-js";
import { registerQuorateResolver } from "../../src/client/discovery/adapters/grpc-resolver.ts";
import { serviceBalancer } from "../../src/client/discovery/registry/call-policy.ts";
import type { Instance } from "../../src/client/discovery/registry/instance.ts";
import { type BalancerOptions, balancer } from "../../src/client/placement/balance/balancer.ts";
import { realServices } from "./real-time.ts";

const IDS = ["a", "b", "c", "d"];
const same = (bytes: Buffer) => bytes;

for (const options of [
  {},
  { policy: "leastLoaded", shuffle: true },
  { policy: "consistentHash", shuffle: true },
  { policy: "roundRobin", shuffle: true },
  { policy: "smoothWeighted", shuffle: true },
] as BalancerOptions[]) {
  test(`the first calls of many service clients follow the weights with ${JSON.stringify(options)}`, () => {
    for (const weight of options.policy === "roundRobin" ? [1] : [1, 3]) {
      const instances = IDS.map((id) => ({ id, weight: id === "a" ? weight : 1 })) as Instance[];
      const firsts = Array.from({ length: 300 }, (_, n) => {
        const pool = serviceBalancer(options, Math.imul(n, 0x9e3779b1) >>> 0);
        pool.update(instances, 0);
        return pool.pick({ now: 0 })?.instance;
      });
      for (const instance of instances) {
        const share = firsts.filter((first) => first?.id === instance.id).length / firsts.length;
        assert(Math.abs(share - instance.weight / (weight + 3)) < 0.1, `${instance.id} got ${share}`);
      }
    }
  });
}

test("the clients of a removed instance move to all the others", () => {
  const next = new Set<string | undefined>();
  const nodes = IDS.map((id) => ({ id }));
  for (let seed = 0; seed < 100; seed++) {
    const pool = balancer({ policy: "roundRobin", shuffle: true, seed });
    pool.update(nodes, 0);
    if (pool.pick({ now: 0 })?.instance.id !== "a") continue;
    pool.update(nodes.slice(1), 0);
    next.add(pool.pick({ now: 0 })?.instance.id);
  }
  assert.deepEqual(next, new Set(IDS.slice(1)));
});

test("a probe that stays open ends an ejection when it responds, and renews it if it then fails", () => {
  const pool = balancer({ policy: "roundRobin", outliers: { adaptive: true, failures: 2 } });
  pool.update([{ id: "a" }, { id: "b" }], 0);
  const twoPicks = (now: number) => [0, 1].map(() => pool.pick({ now })?.instance.id).join("");
  for (const ok of [false, true, false, true]) pool.pick({ now: 0 })?.ended({ now: 0, ok });
  const probe = pool.pick({ now: 10_000 });
  assert.equal(twoPicks(10_000), "bb");
  probe?.responded?.();
  assert.equal(twoPicks(10_000), "ab");
  probe?.ended({ now: 10_000, ok: false });
  assert.equal(twoPicks(10_000), "bb");
});

/** Starts instances that respond with their ID, and returns a function that opens a channel to them. */
async function startFeed(t: TestContext) {
  const services = realServices();
  for (const id of IDS) {
    const server = new grpc.Server();
    t.after(() => server.forceShutdown());
    server.register("/Feed/Follow", (stream) => stream.write(Buffer.from(id)), same, same, "serverStream");
    server.register("/Feed/Get", (_call, done) => done(null, Buffer.from(id)), same, same, "unary");
    const port = await promisify(server.bindAsync.bind(server))("127.0.0.1:0", grpc.ServerCredentials.createInsecure());
    await services.register({ service: "feed", id, address: "127.0.0.1", port });
  }
  registerQuorateResolver(grpc, services);
  return (options: grpc.ChannelOptions = {}) => {
    const channel = { "grpc.enable_http_proxy": 0, ...options };
    const client = new grpc.Client("quorate:feed", grpc.credentials.createInsecure(), channel);
    t.after(() => client.close());
    return async (method: "Follow" | "Get"): Promise<string> => {
      const stream = client
        .makeServerStreamRequest(`/Feed/${method}`, same, same, Buffer.alloc(0))
        .on("error", () => {});
      return String(await (method === "Get" ? stream.toArray() : once(stream, "data")));
    };
  };
}

for (const isConnected of [false, true]) {
  test(`the first stream of a gRPC channel can reach any instance over ${isConnected ? "ready" : "new"} connections`, async (t) => {
    const open = await startFeed(t);
    const seen = new Set<string>();
    for (const call = open(); seen.size < IDS.length;) seen.add(await call("Get"));
    seen.clear();
    // A uniform choice misses an instance with a probability below 1e-11.
    for (let n = 0; n < 100 && seen.size < IDS.length; n++)
      seen.add(await open({ "grpc.use_local_subchannel_pool": isConnected ? 0 : 1 })("Follow"));
    assert.deepEqual(seen, new Set(IDS));
  });
}

test("open gRPC streams that have responded do not eject their instances", async (t) => {
  let now = performance.now();
  t.mock.method(performance, "now", () => now);
  const call = (await startFeed(t))();
  for (const seen = new Set<string>(); seen.size < IDS.length;) seen.add(await call("Get"));
  for (let n = 0; n < 5 * IDS.length; n++) await call("Follow");
  now += 1_000;
  await call("Get");
  assert.deepEqual((await Promise.all(IDS.map(() => call("Follow")))).sort(), IDS);
});
