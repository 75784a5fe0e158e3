import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as settle } from "node:timers/promises";
import { ManualClock } from "../../../shared/grpc/testing/manual-clock.ts";
import { Logins } from "./logins.ts";

const REJECTION = Object.assign(new Error("rejected"), { code: "28P01", severity: "FATAL", routine: "auth_failed" });
const NEVER = new Promise<never>(() => undefined);

/** A server that accepts the password "right" after `loginMs`, unless it is down. */
function setUp(password: () => unknown, clock = new ManualClock(), main?: Logins) {
  const logins = new Logins(clock, main);
  const followed = logins.follow(password);
  const server = { isDown: false, loginMs: 0, attempts: 0, rejections: 0, refusal: null as Error | null };
  const login = async () => {
    server.attempts++;
    if (server.isDown) throw new Error("down");
    const given = await followed();
    if (server.refusal !== null) throw server.refusal;
    if (server.loginMs > 0) await new Promise<void>((resolve) => clock.after(server.loginMs, resolve));
    if (given === "right") return;
    server.rejections++;
    throw REJECTION;
  };
  const attempt = (closed = NEVER) =>
    logins.attempt(login, closed).then(
      () => "accepted",
      ({ message }) => message,
    );
  const burst = (count: number) => Promise.all(Array.from({ length: count }, () => attempt()));
  /** Tries eight logins at once, every 100 ms. */
  const keepTrying = async (ms: number) => {
    for (let left = ms; left > 0; left -= 100, clock.advance(100)) await burst(8);
  };
  return { clock, logins, server, attempt, burst, keepTrying };
}

test("a stale password is tried once every 30 s, even by concurrent logins", async () => {
  const { server, keepTrying } = setUp(() => "stale");
  await keepTrying(30_000);
  assert.equal(server.rejections, 1);
  await keepTrying(120_000);
  assert.equal(server.rejections, 5);
});

/** The fields that PostgreSQL 15 and PgBouncer 1.18 send. The last row imitates a pooler that keeps the SQLSTATE. */
for (const [cause, code, routine, message, seconds] of [
  ["NOLOGIN", "28000", "InitializeSessionUserId", "Rolle »app« hat keine Berechtigung zum Einloggen", 1],
  ["pg_hba.conf", "28000", "ClientAuthentication", "pg_hba.conf lehnt Verbindung ab", 1],
  ["peer authentication", "28000", "auth_failed", "Peer-Authentifizierung für Benutzer »app« fehlgeschlagen", 30],
  ["PgBouncer's auth_query", "08P01", undefined, "no such user", 30],
  ["a pooler", "28000", undefined, 'role "app" is not permitted to log in', 30],
] as const) {
  test(`a login that ${cause} refuses is tried every ${seconds} s`, async () => {
    const { server, attempt, keepTrying } = setUp(() => "right");
    server.refusal = Object.assign(new Error(message), { code, severity: "FATAL", routine });
    await keepTrying(30_000);
    assert.equal(server.attempts, 30 / seconds);
    server.refusal = null;
    assert.equal(await attempt(), "accepted");
  });
}

test("a refusal by a rule uses up no changed passwords, and a rejection after it waits 30 s", async () => {
  let count = 0;
  const { server, keepTrying } = setUp(() => `token ${count++}`);
  server.refusal = Object.assign(new Error("no"), {
    code: "28000",
    severity: "FATAL",
    routine: "ClientAuthentication",
  });
  await keepTrying(3_000);
  assert.equal(server.attempts, 3);
  server.refusal = null;
  await keepTrying(20_000);
  assert.equal(server.rejections, 3);
});

test("two changed passwords are tried at once, and an accepted one ends the wait", async () => {
  let password = "stale";
  const { server, attempt, burst } = setUp(() => password);
  for (let round = 1; round <= 2; round++) {
    for (password of ["stale", "stale", "wrong", "wrong"]) assert.equal(await attempt(), "rejected");
    password = "right";
    assert.equal(await attempt(), "accepted");
    assert.deepEqual([await burst(2), server.rejections], [["accepted", "accepted"], 2 * round]);
  }
});

test("a token that changes with each call waits too", async () => {
  let count = 0;
  const { server, keepTrying } = setUp(() => `token ${count++}`);
  await keepTrying(20_000);
  assert.equal(server.rejections, 3);
  await keepTrying(130_000);
  assert.equal(server.rejections, 7);
});

test("an outage delays no login, before or after a rejection", async () => {
  const { clock, server, attempt, burst } = setUp(() => "stale");
  server.isDown = true;
  assert.deepEqual([await burst(3), server.attempts], [["down", "down", "down"], 3]);
  server.isDown = false;
  assert.equal(await attempt(), "rejected");
  clock.advance(30_000);
  server.isDown = true;
  assert.deepEqual([await attempt(), await attempt()], ["down", "down"]);
});

test("logins wait at most a second for a slow one, and not at all after an accepted one", async () => {
  const { clock, server, burst } = setUp(() => "right");
  server.loginMs = 5_000;
  const first = burst(4);
  const attemptsAfter = async (ms: number) => {
    clock.advance(ms);
    await settle();
    return server.attempts;
  };
  assert.deepEqual([await attemptsAfter(0), await attemptsAfter(1_000), await attemptsAfter(5_000)], [1, 4, 4]);
  await first;
  void burst(4);
  assert.equal(await attemptsAfter(0), 8);
});

test("a connection that is closed while it waits does not log in", async () => {
  const { server, attempt } = setUp(() => "right");
  server.loginMs = 500;
  void attempt();
  assert.deepEqual([await attempt(Promise.reject(new Error("closed"))), server.attempts], ["closed", 1]);
});

test("an exception of the password function is not passed on during the wait", async () => {
  let password = () => "stale";
  const { attempt } = setUp(() => password());
  await attempt();
  password = () => assert.fail("secret");
  assert.equal(await attempt(), "rejected");
});

test("listenUrl shares the rate of a rejected main address, and never holds that one back", async () => {
  let password = "stale";
  const main = setUp(() => password);
  const listener = setUp(() => "stale", main.clock, main.logins);
  for (let second = 0; second < 150; second++, main.clock.advance(1_000)) {
    await listener.attempt();
    await main.attempt();
  }
  assert.deepEqual([main.server.rejections, listener.server.rejections], [5, 1]);
  password = "right";
  assert.deepEqual([await main.attempt(), await listener.attempt()], ["accepted", "rejected"]);
  assert.deepEqual([await main.attempt(), listener.server.rejections], ["accepted", 2]);
});
