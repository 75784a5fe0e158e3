/** Outages behind a simulated proxy, which keeps the clients' connections open. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { CallFailure } from "../../../src/client/connection/channel.ts";
import { failureOf } from "../../../src/client/connection/grpc/failures.ts";
import { callCancelled, deadlineExceeded } from "../../../src/client/connection/no-response.ts";
import { QuotaRejection } from "../../../src/client/connection/no-space.ts";
import { RemoteStore } from "../../../src/client/connection/remote/remote-store.ts";
import { clusterContext } from "../../../src/client/session/cluster-context.ts";
import { Quorate } from "../../../src/core.ts";
import { GrpcStatus } from "../../../src/errors.ts";
import { etcdErrors } from "../../../src/shared/wire/etcd-errors.ts";
import { livenessProbe, put } from "../../../src/shared/wire/methods.ts";
import { WriteErrors } from "../../../src/simulator/cluster/client-processes/write-errors.ts";
import { testCluster } from "../../../src/testkit/test-cluster.ts";
import { ALL_CALLS, WRITES } from "./first-calls.ts";

/** `proxy.fault` returns a request's error, or its delay in ms. */
async function setUp(t) {
  t.mock.method(process, "emitWarning", () => undefined);
  const cluster = await testCluster({ members: 1, clock: "manual" });
  t.after(() => cluster.close());
  const wrap = t.mock.method(WriteErrors.prototype, "wrap");
  const { clock, random } = (await cluster.connect()).store;
  const [member] = wrap.mock.calls[0].arguments;
  const proxy = { fault: null };
  const delay = (ms, { timeoutMs, signal }) =>
    new Promise((resolve, reject) => {
      signal?.addEventListener("abort", () => reject(callCancelled("proxy", true)));
      if (ms < timeoutMs) clock.after(ms, resolve);
      else clock.after(timeoutMs, () => reject(deadlineExceeded("proxy", true)));
    });
  const dial = async (...args) => {
    const channel = await member.dial(...args);
    const [call, open] = [channel.call.bind(channel), channel.open.bind(channel)];
    channel.call = async (method, request, options) => {
      const fault = proxy.fault?.(method) ?? 0;
      await delay(typeof fault === "number" ? fault : 1, options);
      if (typeof fault !== "number") throw fault;
      return await call(method, request, options);
    };
    channel.open = (method, { reply, ended }, metadata) =>
      open(method, { reply: (response) => proxy.fault?.(method) ?? reply(response), ended }, metadata);
    return channel;
  };
  const connect = async () => {
    const store = new RemoteStore({ diallers: [{ ...member, dial }], clock, random, serverName: "proxy" });
    const q = new Quorate(store, { outageTimeoutMs: 15_000, sessionTtlMs: 300_000 });
    await cluster.play(q.kv.get("ready"));
    return q;
  };
  return { cluster, proxy, connect };
}

/** Starts the calls, and returns a function that asserts their current outcomes. */
function start(q, calls, prefix, options = {}) {
  const outcomes = new Map();
  for (const [at, [title, call]] of Object.entries(calls).entries()) {
    outcomes.set(title, "pending");
    call(q, `${prefix}${at}`, options).then(
      () => outcomes.set(title, "done"),
      (error) => outcomes.set(title, `${error.code}: ${error.message}`),
    );
  }
  return (expected) =>
    assert.deepEqual(
      [...outcomes].filter(([, outcome]) => !expected.test(outcome)),
      [],
    );
}

const notFound = () => failureOf(GrpcStatus.unimplemented, "received HTTP status 404", "proxy");
const badGateway = () => failureOf(GrpcStatus.unavailable, "received HTTP status 502", "proxy");
const SUBMIT = { submit: WRITES.submit };
const TIMED_OUT = /^(TIMEOUT.*outageTimeoutMs|OUTCOME_UNKNOWN)/;

for (const [title, fault, withinMs, writes = SUBMIT, calls = SUBMIT] of [
  ["responds with 502", badGateway, 30_000, WRITES, ALL_CALLS],
  ["responds with 404", notFound, 30_000],
  [
    "responds with 502, and has no health route",
    (method) => (method === livenessProbe ? notFound() : badGateway()),
    30_000,
  ],
  ["holds requests", () => Infinity, 45_000],
] as const) {
  test(`outageTimeoutMs ends only calls without a limit of their own if the proxy ${title}`, async (t) => {
    const { cluster, proxy, connect } = await setUp(t);
    const [fresh, used, other] = [await connect(), await connect(), await connect()];
    await cluster.play(WRITES.submit(used, "later0", {}));
    proxy.fault = fault;
    const limited = [start(fresh, writes, "first"), start(used, SUBMIT, "later")];
    const patient = [
      start(other, calls, "timed", { timeoutMs: 120_000 }),
      start(other, SUBMIT, "signal", { signal: new AbortController().signal }),
    ];
    await cluster.advance(15_000);
    for (const expect of limited) expect(/^pending/);
    await cluster.advance(withinMs - 15_000);
    for (const expect of limited) expect(TIMED_OUT);
    assert.equal(used.store.state.is, "connected");
    using longCall = clusterContext(used.store);
    patient.push(start(used, SUBMIT, "last"));
    proxy.fault = null;
    await cluster.advance(20_000);
    for (const expect of patient) expect(/^done/);
    assert.equal(longCall.reason, null);
  });
}

const { status, message } = etcdErrors.tooManyRequests();
for (const [title, fault] of [
  ["full", (method) => (method === put ? new QuotaRejection("full") : null)],
  ["slower than a request's timeout", () => 7_000],
  ["slow behind a proxy with no health route", (method) => (method === livenessProbe ? notFound() : 7_000)],
  ["overloaded", (method) => (method === livenessProbe ? null : CallFailure.answered(status, message))],
] as const) {
  test(`a store that is ${title} is stalled, but in no outage`, async (t) => {
    const { cluster, proxy, connect } = await setUp(t);
    const q = await connect();
    proxy.fault = fault;
    using longCall = clusterContext(q.store);
    const expect = start(q, SUBMIT, "n");
    for (let round = 0; round < 20; round++) {
      q.store.put({ key: "a", value: "1", lease: 0n }).catch(() => undefined);
      await cluster.advance(3_000);
    }
    assert.equal(q.store.progress.state.is, "connecting");
    assert.equal(longCall.reason, null);
    proxy.fault = null;
    await cluster.advance(15_000);
    expect(/^done/);
  });
}

const refusal = (http) => failureOf(GrpcStatus.unavailable, `received HTTP status ${http}`, "proxy");
for (const [check, request, isOutage] of [
  [503, "slow", false],
  [503, 503, true],
  [503, 504, true],
  [502, "slow", true],
  [504, "slow", true],
] as const) {
  test(`a health check's ${check} is ${isOutage ? "an" : "no"} outage if requests are ${request}`, async (t) => {
    const { cluster, proxy, connect } = await setUp(t);
    const q = await connect();
    proxy.fault = (method) => {
      if (method === livenessProbe) return refusal(check);
      return request === "slow" ? Infinity : refusal(request);
    };
    const expect = start(q, SUBMIT, "n");
    await cluster.advance(90_000);
    expect(isOutage ? TIMED_OUT : /^pending/);
    proxy.fault = null;
    await cluster.advance(15_000);
    expect(isOutage ? TIMED_OUT : /^done/);
  });
}
