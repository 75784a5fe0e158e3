/** `partitions.call()` on an in-memory store, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Outcome } from "../../src/client/coordination/testing/participants.ts";
import { Cache } from "../../src/client/kv/cache.ts";
import { Fleet, ignore, TTL_MS } from "./partition-fleet.ts";

process.removeAllListeners("warning");
const [A, B] = ["http://10.0.0.1:8080", "http://10.0.0.2:8080"];
const forever = () => new Promise(ignore);
const misdirected = () => new Response(null, { status: 421 });
const systemError = (fields) => new TypeError("fetch failed", { cause: Object.assign(new Error("failed"), fields) });
const refused = (address, port) => systemError({ code: "ECONNREFUSED", syscall: "connect", address, port });
const reset = () => systemError({ code: "ECONNRESET", syscall: "read" });

function startCaller() {
  const fleet = Object.assign(new Fleet(), { count: 1 });
  const caller = fleet.connect();
  const rooms = caller.q.partitions("rooms", { count: 1 });
  const attempts = [];
  const call = (send, options) => {
    const record = (owner, attempt) => {
      attempts.push({ ...attempt, value: owner.value, at: caller.store.clock.now() });
      return send(owner, attempt);
    };
    return rooms.call("a", record, options);
  };
  return { fleet, caller, rooms, attempts, call };
}

test("a call waits for an owner, and its signal never aborts after it has returned", async () => {
  const { fleet, attempts, call } = startCaller();
  const abort = new AbortController();
  const outcome = new Outcome(call((owner) => owner, { idempotent: true, signal: abort.signal }));
  await fleet.advance(5_000);
  const owner = await fleet.start(A);
  assert.deepEqual(outcome.value, { partition: 0, value: A, fence: fleet.runs[0].hold.fence });
  abort.abort();
  owner.stop.abort();
  await fleet.start(B);
  await fleet.advance(60_000);
  assert.deepEqual([attempts.length, attempts[0].number, attempts[0].signal.aborted], [1, 1, false]);
});

test("only the first call makes requests to the store", async () => {
  const { fleet, caller, call } = startCaller();
  await fleet.start(A);
  await fleet.runUntil(call(ignore));
  caller.store.faults.refuse(60_000);
  for (const idempotent of [false, true]) assert.equal(await call(() => "sent", { idempotent }), "sent");
});

test("a refused call is repeated with a backoff up to 500 ms, and at once for a new owner", async () => {
  const { fleet, attempts, call } = startCaller();
  const first = await fleet.start(A);
  await fleet.start(B);
  const outcome = new Outcome(call(({ value }) => (value === A ? misdirected() : "served")));
  await fleet.advance(5_000);
  const pauses = attempts.slice(1).map(({ at }, index) => at - attempts[index].at);
  assert.ok(pauses[0] <= 11 && pauses.at(-1) >= 250 && Math.max(...pauses) <= 501, pauses.join());
  const { length } = attempts;
  while (attempts.length === length) await fleet.advance(1);
  first.stop.abort();
  await fleet.advance(50);
  assert.deepEqual([outcome.value, attempts.at(-1).number], ["served", length + 2]);
});

for (const [name, value, error, expected] of [
  ["the owner's URL", A, refused("10.0.0.1", 8080), 2],
  ["the owner's host:port", "10.0.0.1:8080", refused("10.0.0.1", 8080), 2],
  ["the default port of the owner's URL", "https://[fd00::1]/rooms", refused("fd00::1", 443), 2],
  ["the owner's unknown host name", "http://pod-1:80", systemError({ syscall: "getaddrinfo", hostname: "pod-1" }), 2],
  ["another port", A, refused("10.0.0.1", 5432), 1],
  ["another host", A, refused("10.0.0.2", 8080), 1],
  ["an unnamed server", A, systemError({ code: "ECONNREFUSED" }), 1],
  ["an owner whose value is no address", "first", refused("10.0.0.1", 8080), 1],
]) {
  test(`a failure to connect to ${name} is ${expected === 1 ? "thrown" : "repeated"}`, async () => {
    const { fleet, attempts, call } = startCaller();
    await fleet.start(value);
    const result = call((_, { number }) => (number === 1 ? Promise.reject(error) : "served")).catch((thrown) => thrown);
    assert.deepEqual([await fleet.runUntil(result), attempts.length], [expected === 1 ? error : "served", expected]);
  });
}

test("another error is thrown at once, or the third time if the call is idempotent", async () => {
  for (const idempotent of [false, true]) {
    const { fleet, attempts, call } = startCaller();
    await fleet.start(A);
    const error = reset();
    await assert.rejects(fleet.runUntil(call(() => Promise.reject(error), { idempotent })), error);
    assert.equal(attempts.length, idempotent ? 3 : 1);
    for (const result of [new Response(null, { status: 502 }), { status: 421 }, null])
      assert.equal(await call(() => result, { idempotent }), result);
  }
});

test("NOT_OWNER from a local run() is repeated, but no error of its callback is, even as a cause", async () => {
  const fleet = Object.assign(new Fleet(), { count: 1 });
  const first = await fleet.start(B);
  const rooms = (await fleet.start(A)).q.partitions("rooms", { count: 1 });
  let runs = 0;
  const fail = () => (runs++, Promise.reject(refused("10.0.0.1", 8080)));
  const wrap = (cause) => Promise.reject(cause.code === "NOT_OWNER" ? cause : new Error("wrapped", { cause }));
  const outcome = new Outcome(rooms.call("a", () => rooms.run("a", fail).catch(wrap)));
  await fleet.advance(1_000);
  first.stop.abort();
  await fleet.advance(1_000);
  assert.deepEqual([outcome.code, runs], ["wrapped", 1]);
});

test("when the owner freezes, an idempotent call turns to its successor, and any other keeps waiting", async () => {
  const { fleet, attempts, call } = startCaller();
  const frozen = await fleet.start(A);
  await fleet.start(B);
  frozen.process.pause();
  const response = Promise.withResolvers();
  const send = ({ value }) => (value === A ? response.promise : value);
  const [other, idempotent] = [new Outcome(call(send)), new Outcome(call(send, { idempotent: true }))];
  await fleet.advance(TTL_MS + 1_000);
  assert.deepEqual([other.pending, idempotent.value], [true, B]);
  assert.deepEqual(
    attempts.map(({ signal }) => signal.reason?.code),
    [undefined, "HANDED_OVER", undefined],
  );
  response.resolve(A);
  await other.settled;
  assert.equal(other.value, A);
});

test("a call that times out or is aborted reports whether a request may have run", async () => {
  const { fleet, caller, call } = startCaller();
  const failsOnce = (_, { number }) => (number === 1 ? Promise.reject(reset()) : misdirected());
  const codesOf = async (send, options) => {
    const abort = new AbortController();
    const [timed, aborted] = [
      new Outcome(call(send, options)),
      new Outcome(call(send, { ...options, signal: abort.signal })),
    ];
    await fleet.advance(29_900);
    assert.ok(timed.pending && aborted.pending);
    abort.abort();
    await fleet.advance(200);
    return [timed.code, aborted.code];
  };
  caller.store.faults.refuse(31_000);
  assert.deepEqual(await codesOf(assert.fail), ["NO_INSTANCE", "ABORTED"], "the store is unreachable");
  assert.deepEqual(await codesOf(assert.fail), ["NO_INSTANCE", "ABORTED"], "there is no owner");
  await fleet.start(A);
  assert.deepEqual(await codesOf(misdirected), ["NO_INSTANCE", "ABORTED"]);
  assert.deepEqual(await codesOf(forever), ["OUTCOME_UNKNOWN", "OUTCOME_UNKNOWN"]);
  assert.deepEqual(await codesOf(failsOnce, { idempotent: true }), ["OUTCOME_UNKNOWN", "OUTCOME_UNKNOWN"]);
  await assert.rejects(fleet.runUntil(call(misdirected, { timeoutMs: 50 })), {
    message: /10\.0\.0\.1:8080 responded with status 421/,
  });
});

test("a waiting call fails when its client closes, and with another count than the owners'", async () => {
  const { fleet, caller, call } = startCaller();
  const closed = new Outcome(call(assert.fail));
  const mismatched = new Outcome(fleet.connect().q.partitions("rooms", { count: 2 }).call("a", assert.fail));
  await fleet.advance(100);
  await fleet.runUntil(caller.q.close());
  await fleet.start(A);
  assert.deepEqual([closed.code, mismatched.code], ["CLOSED", "MISMATCH"]);
});

test("a call that gives up names the owner and the connection's error", async () => {
  const { fleet, call } = startCaller();
  await fleet.start(A);
  const messageOf = (send, idempotent = false) =>
    fleet.runUntil(call(send, { timeoutMs: 2_000, idempotent }).catch(({ code, message }) => `${code} ${message}`));
  const error = refused("10.0.0.1", 8080);
  error.cause.message = "connect ECONNREFUSED";
  assert.match(
    await messageOf(() => Promise.reject(error)),
    /^NO_INSTANCE .* went to http:\/\/10\.0\.0\.1:8080 \(fetch failed: connect ECONNREFUSED\)/,
  );
  assert.match(await messageOf(forever), /^OUTCOME_UNKNOWN .* sent to http:\/\/10\.0\.0\.1:8080 \(no response\)/);
  const ofBun = Object.assign(new TypeError("Unable to connect"), { code: "ECONNREFUSED", path: `${A}/` });
  assert.match(await messageOf(() => Promise.reject(ofBun), true), /^OUTCOME_UNKNOWN .*8080 \(Unable to connect\)/);
  assert.equal(await messageOf(() => Promise.reject(ofBun)), "ECONNREFUSED Unable to connect");
});

test("a move wakes only the calls that wait for its partition", async (t) => {
  const { fleet, caller, call } = startCaller();
  const outcome = new Outcome(call(({ value }) => value));
  await fleet.advance(100);
  const { kv } = fleet.connect().q;
  const reads = t.mock.method(Cache.prototype, "get");
  for (const key of ["owner/1", "owner/2", "member/m"])
    await fleet.runUntil(kv.put(`partitions/rooms//${key}`, `m ${B}`));
  await fleet.advance(100);
  assert.equal(reads.mock.callCount(), 0);
  await fleet.runUntil(caller.q.kv.put("partitions/rooms//owner/0", `m ${A}`));
  await fleet.advance(100);
  assert.equal(outcome.value, A);
});
