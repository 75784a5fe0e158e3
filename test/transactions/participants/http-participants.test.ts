/**
 * Tests that HTTP participants keep the guarantees of `participant.ts` over real sockets when messages are lost,
 * duplicated or delayed.
 */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { createServer, type Server } from "node:http";
import { afterEach, test } from "node:test";
import { QuorateError } from "../../../src/errors.ts";
import { nodeClock } from "../../../src/shared/node/clock.ts";
import {
  type HttpHandle,
  type HttpParticipantOptions,
  httpParticipant,
} from "../../../src/transactions/http/http-participant.ts";
import { nodeListener } from "../../../src/transactions/http/node-listener.ts";
import {
  type ParticipantHandler,
  type ParticipantHandlerOptions,
  participantHandler,
} from "../../../src/transactions/http/participant-handler.ts";
import { type HttpSecrets, Signatures } from "../../../src/transactions/http/signature.ts";
import type { Participant } from "../../../src/transactions/participant.ts";
import {
  MemoryDatabase,
  type MemoryHandle,
  MemoryParticipant,
} from "../../../src/transactions/testing/memory-participant.ts";
import { freePort } from "../../support/ports.ts";

const SECRET = "correct horse battery staple";
/** Options for a call that should succeed, even on a busy machine. */
const CALL = { timeoutMs: 30_000 };
/** An idle timeout that exceeds any stall of a busy machine between two calls of a branch. */
const IDLE_MS = 2_000;
const clock = nodeClock;

type SentRequest = Omit<RequestInit, "headers"> & { readonly headers: Readonly<Record<string, string>> };

/** A network fault that affects one request. */
type NetworkFault = "lost" | "duplicated" | "response lost" | "unavailable" | "delayed";

const cleanups: (() => Promise<void> | void)[] = [];
afterEach(async () => {
  for (const close of cleanups.splice(0).reverse()) await close();
});

/** An HTTP service with accounts, and a client for it that can inject network faults. */
class Bank {
  readonly database = new MemoryDatabase("bank");
  readonly faults: { readonly operation: string; readonly fault: NetworkFault }[] = [];
  /** Delayed requests. Calling a function sends its request. */
  readonly delayed: (() => Promise<Response>)[] = [];
  readonly events: string[] = [];
  memory = new MemoryParticipant(this.database, clock);
  #server: Server | null = null;
  #handler: ParticipantHandler | null = null;
  #options: Partial<ParticipantHandlerOptions<MemoryHandle>> = {};
  #port = 0;

  static async open(options: Partial<ParticipantHandlerOptions<MemoryHandle>> = {}): Promise<Bank> {
    const bank = new Bank();
    bank.#options = options;
    bank.#port = await freePort();
    await bank.start();
    cleanups.push(() => bank.stop());
    return bank;
  }

  async start(): Promise<void> {
    const handler = participantHandler(this.memory, {
      secret: SECRET,
      basePath: "/quorate",
      work: async (handle, { path, body, key, signal }) => {
        if (path === "hang") {
          signal.addEventListener("abort", () => this.events.push("signal aborted"));
          this.events.push("hangs");
          await new Promise(() => undefined);
        }
        const { to, by } = body as { to: string; by: number };
        if (path === "fail") throw new QuorateError("CONFLICT", 10, "the account is locked", { retryable: true });
        if (path === "throw") throw new Error("no such account");
        const balance = Number((await handle.get(to)) ?? 0) + by;
        await handle.set(to, String(balance));
        return { balance, key };
      },
      ...this.#options,
    });
    const server = createServer(nodeListener(handler));
    await new Promise<void>((resolve) => server.listen(this.#port, "127.0.0.1", resolve));
    this.#server = server;
    this.#handler = handler;
  }

  async stop(): Promise<void> {
    const server = this.#server;
    this.#server = null;
    await this.#handler?.close();
    server?.closeAllConnections();
    if (server !== null) await new Promise((resolve) => server.close(resolve));
  }

  /** Simulates a crash and a restart. Branches that were not prepared are lost. */
  async restart(): Promise<void> {
    const server = this.#server;
    server?.closeAllConnections();
    if (server !== null) await new Promise((resolve) => server.close(resolve));
    this.memory.crash();
    this.memory = new MemoryParticipant(this.database, clock);
    await this.start();
  }

  get url(): string {
    return `http://127.0.0.1:${this.#port}/quorate`;
  }

  participant(options: Partial<HttpParticipantOptions> = {}): Participant<HttpHandle> {
    const send = async (url: string, init: RequestInit): Promise<Response> => {
      const operation = url.split("/").at(-1) ?? "";
      this.events.push(operation);
      const at = this.faults.findIndex(({ operation: of }) => of === operation);
      const fault = at < 0 ? null : this.faults.splice(at, 1)[0]?.fault;
      const later = { ...init, signal: AbortSignal.timeout(30_000) };
      switch (fault) {
        case "lost":
          throw new TypeError("the request was lost");
        case "unavailable":
          return new Response("<h1>bad gateway</h1>", { status: 502 });
        case "response lost":
          await (await fetch(url, init)).arrayBuffer();
          throw new TypeError("the response was lost");
        case "duplicated": {
          const [first, second] = await Promise.all([fetch(url, init), fetch(url, init)]);
          assert.deepEqual(await first.json(), await second.clone().json());
          return second;
        }
        case "delayed":
          this.delayed.push(() => fetch(url, later));
          throw new TypeError("the request was delayed");
        default:
          return await fetch(url, init);
      }
    };
    return httpParticipant("bank", this.url, { secret: SECRET, fetch: send, ...options });
  }
}

const add = (by: number) => ({ to: "ada", by });
const hasCode =
  (code: string, retryable = false) =>
  (error: unknown) => {
    assert.ok(error instanceof QuorateError, String(error));
    assert.deepEqual([error.code, error.retryable], [code, retryable], error.message);
    return true;
  };

test("a prepared branch is in doubt, and another client can commit or abort it by name, idempotently", async () => {
  const bank = await Bank.open();
  const [owner, other] = [bank.participant(), bank.participant()];
  for (const end of ["commit", "abort"] as const) {
    const name = `quorate-test-${end}`;
    const branch = await owner.begin(name, CALL);
    const response = await branch.handle.call<{ balance: number; key: string }>("add", add(5));
    assert.equal(response.key, `${name}/call/1`);
    assert.equal(bank.database.values.get("ada"), end === "commit" ? undefined : "5");
    assert.equal(await branch.prepare(CALL), "yes");
    assert.deepEqual(await other.inDoubt(CALL), [name]);
    assert.equal(await other.status(name, CALL), "prepared");
    for (let i = 0; i < 2; i++) await other[end](name, CALL);
    assert.equal(bank.database.values.get("ada"), "5");
    assert.equal(await owner.status(name, CALL), "unknown");
    await assert.rejects(branch.handle.call("add", add(1), CALL), hasCode("BRANCH_OVER"));
  }
  assert.deepEqual(await owner.inDoubt(CALL), []);
});

test("an unchanged branch votes readOnly, commitAlone() commits in one phase, and a rollback discards the changes", async () => {
  const bank = await Bank.open();
  const participant = bank.participant();
  const reading = await participant.begin("t-1", CALL);
  assert.equal(await reading.prepare(CALL), "readOnly");
  const alone = await participant.begin("t-2", CALL);
  await alone.handle.call("add", add(7));
  await alone.commitAlone(CALL);
  assert.equal(bank.database.values.get("ada"), "7");
  const undone = await participant.begin("t-3", CALL);
  await undone.handle.call("add", add(7));
  await undone.rollback(CALL);
  await undone.rollback(CALL);
  assert.equal(bank.database.values.get("ada"), "7");
  await assert.rejects(undone.prepare(CALL), hasCode("BRANCH_OVER"));
});

test("a branch begins, prepares and commits exactly once if requests are lost, duplicated or get a 502, or responses are lost", async () => {
  for (const fault of ["lost", "duplicated", "response lost", "unavailable"] as const) {
    const bank = await Bank.open();
    const participant = bank.participant();
    for (const operation of ["begin", "call", "prepare", "commit", "abort", "status", "in-doubt"])
      bank.faults.push({ operation, fault });
    const branch = await participant.begin("t-1", CALL);
    assert.equal((await branch.handle.call<{ balance: number }>("add", add(5), CALL)).balance, 5);
    assert.equal(await branch.prepare(CALL), "yes");
    assert.deepEqual(await participant.inDoubt(CALL), ["t-1"]);
    assert.equal(await participant.status("t-1", CALL), "prepared");
    await participant.commit("t-1", CALL);
    await participant.abort("t-2", CALL);
    assert.equal(bank.database.values.get("ada"), "5", fault);
    const operations = bank.database.log.map((line) => line.split(" ")[0]);
    for (const once of ["begin", "prepare"])
      assert.equal(operations.filter((one) => one === once).length, 1, `${fault} ${once}`);
  }
});

test("a delayed request that arrives after its branch was aborted is rejected with 409", async () => {
  const bank = await Bank.open();
  const participant = bank.participant();
  const branch = await participant.begin("t-1", CALL);
  await branch.handle.call("add", add(5));
  for (const operation of ["call", "prepare"]) bank.faults.push({ operation, fault: "delayed" });
  const short = { timeoutMs: 20 };
  await assert.rejects(branch.handle.call("add", add(5), short), hasCode("UNAVAILABLE", true));
  await assert.rejects(branch.prepare(short), hasCode("UNAVAILABLE", true));
  await participant.abort("t-1", CALL);
  // A branch that is aborted before its begin request arrives never starts.
  bank.faults.push({ operation: "begin", fault: "delayed" });
  await assert.rejects(participant.begin("t-2", short), hasCode("UNAVAILABLE", true));
  await participant.abort("t-2", CALL);
  const statuses = await Promise.all(bank.delayed.map(async (send) => (await send()).status));
  assert.deepEqual(statuses, [409, 409, 409]);
  assert.deepEqual(await participant.inDoubt(CALL), []);
  assert.deepEqual([...bank.database.values], []);
  assert.equal(bank.database.hasBranch("t-1") || bank.database.hasBranch("t-2"), false);
});

test("a prepared branch survives a restart of the service, and an unprepared branch is lost", async () => {
  const bank = await Bank.open();
  const participant = bank.participant();
  const [prepared, open] = [await participant.begin("t-1", CALL), await participant.begin("t-2", CALL)];
  await prepared.handle.call("add", add(5));
  await open.handle.call("add", { to: "bob", by: 5 });
  assert.equal(await prepared.prepare(CALL), "yes");
  await bank.restart();
  await assert.rejects(open.handle.call("add", add(1), CALL), hasCode("BRANCH_OVER"));
  await assert.rejects(open.prepare(CALL), hasCode("BRANCH_OVER"));
  // The restart lost the cached response, but a repeated prepare still votes yes.
  assert.equal(await prepared.prepare(CALL), "yes");
  assert.deepEqual(await participant.inDoubt(CALL), ["t-1"]);
  await participant.commit("t-1", CALL);
  assert.deepEqual([...bank.database.values], [["ada", "5"]]);
});

test("commitAlone() retries after a lost response, and distinguishes an unknown outcome from a definite failure", async () => {
  const bank = await Bank.open();
  const participant = bank.participant();
  const again = await participant.begin("t-1", CALL);
  await again.handle.call("add", add(5));
  bank.faults.push({ operation: "commit-alone", fault: "response lost" });
  await again.commitAlone(CALL);
  const lost = await participant.begin("t-2", CALL);
  await lost.handle.call("add", add(5));
  bank.faults.push({ operation: "commit-alone", fault: "delayed" });
  await assert.rejects(lost.commitAlone({ timeoutMs: 20 }), hasCode("OUTCOME_UNKNOWN"));
  const rolledBack = await participant.begin("t-3", CALL);
  await rolledBack.rollback(CALL);
  await assert.rejects(rolledBack.commitAlone(CALL), hasCode("BRANCH_OVER"));
  const restarted = await participant.begin("t-4", CALL);
  bank.faults.push({ operation: "commit-alone", fault: "response lost" });
  const { memory } = bank;
  memory.injectFault("commitAlone", "refuse");
  await assert.rejects(restarted.commitAlone(CALL), hasCode("REFUSED"));
  assert.equal(bank.database.values.get("ada"), "5");
});

test("commitAlone() reports OUTCOME_UNKNOWN if the call times out, or if the response comes from a proxy instead of the service", async () => {
  const bank = await Bank.open();
  const slow = await bank.participant().begin("t-1", CALL);
  await slow.handle.call("add", add(5));
  bank.memory.latencyMs = 200;
  const commit = bank.memory.database.commit.bind(bank.database);
  const { promise: committed, resolve } = Promise.withResolvers<void>();
  const stop = new AbortController();
  bank.database.commit = (name) => {
    commit(name);
    // The call times out before the response arrives.
    stop.abort(new QuorateError("TIMEOUT", 4, "the call timed out", { retryable: true }));
    resolve();
  };
  await assert.rejects(slow.commitAlone({ ...CALL, signal: stop.signal }), hasCode("OUTCOME_UNKNOWN"));
  await committed;
  assert.equal(bank.database.values.get("ada"), "5");
  for (const response of [new Response("<h1>log in</h1>", { status: 401 }), new Response("x".repeat(2_000_000))]) {
    let isIntercepted = false;
    const send = async (url: string, init: RequestInit) => (isIntercepted ? response : await fetch(url, init));
    const branch = await bank.participant({ fetch: send }).begin(`t-${response.status}`, CALL);
    isIntercepted = true;
    await assert.rejects(branch.commitAlone(CALL), hasCode("OUTCOME_UNKNOWN"));
  }
});

test("an error from the service reaches the caller with its code", async () => {
  const bank = await Bank.open();
  const participant = bank.participant();
  const [locked, refused, branch] = await Promise.all(
    ["t-1", "t-2", "t-3"].map((name) => participant.begin(name, CALL)),
  );
  await assert.rejects(locked.handle.call("fail", add(1)), hasCode("CONFLICT", true));
  await locked.rollback(CALL);
  await assert.rejects(refused.handle.call("throw", add(1)), (error: QuorateError) => {
    assert.match(error.message, /bank: call of t-2: no such account/);
    return hasCode("REFUSED")(error);
  });
  bank.memory.injectFault("prepare", "refuse");
  await assert.rejects(branch.prepare(CALL), hasCode("REFUSED"));
  // The repeated request gets the same response and does not prepare the branch either.
  await assert.rejects(branch.prepare(CALL), hasCode("REFUSED"));
  assert.deepEqual(await participant.inDoubt(CALL), []);
});

test("an idle branch is rolled back", async () => {
  const bank = await Bank.open({ idleMs: IDLE_MS });
  const participant = bank.participant();
  const branch = await participant.begin("t-1", CALL);
  await branch.handle.call("add", add(5), CALL);
  while (bank.database.hasBranch("t-1")) await new Promise((resolve) => setTimeout(resolve, 10));
  await assert.rejects(branch.prepare(CALL), hasCode("BRANCH_OVER"));
});

test("a branch with a hanging call can be aborted, and is rolled back automatically once that call has timed out", async () => {
  const bank = await Bank.open({ idleMs: IDLE_MS });
  const participant = bank.participant();
  const countOf = (event: string): number => bank.events.filter((one) => one === event).length;
  const waitForCount = async (event: string, count: number): Promise<void> => {
    while (countOf(event) < count) await new Promise((resolve) => setTimeout(resolve, 10));
  };
  for (const name of ["t-1", "t-2"]) {
    const branch = await participant.begin(name, CALL);
    await branch.handle.call("add", { to: name, by: 5 }, CALL);
    const hanging = branch.handle.call("hang", {}, name === "t-1" ? CALL : { timeoutMs: 1_000 });
    hanging.catch(() => undefined);
    if (name === "t-1") {
      await waitForCount("hangs", 1);
      await participant.abort(name, CALL);
      await assert.rejects(hanging, hasCode("BRANCH_OVER"));
    } else await assert.rejects(hanging, QuorateError);
    while (bank.database.hasBranch(name)) await new Promise((resolve) => setTimeout(resolve, 10));
  }
  await waitForCount("signal aborted", countOf("hangs"));
  assert.deepEqual([...bank.database.values], []);
});

test("setting the clock back does not extend a call's timeout", async () => {
  let now = Date.now();
  const unreachable = (): Promise<Response> => {
    now -= 3_600_000;
    return Promise.reject(new TypeError("unreachable"));
  };
  const bank = httpParticipant("bank", "http://127.0.0.1/quorate", {
    secret: SECRET,
    now: () => now,
    fetch: unreachable,
  });
  await assert.rejects(bank.commit("quorate-1", { timeoutMs: 200 }), { code: "UNAVAILABLE" });
});

test("a request is accepted only if it is signed with a known secret, for this service, with a current timestamp", async () => {
  const old = { id: "2025", secret: "an old secret of 2025" };
  const fresh = { id: "2026", secret: "a fresh secret of 2026" };
  const bank = await Bank.open({ secret: [fresh, old] });
  const beginWith = (secret: HttpSecrets, options: Partial<HttpParticipantOptions> = {}): Promise<unknown> =>
    bank.participant({ secret, ...options }).begin(`t-${++branchCount}`, CALL);
  let branchCount = 0;
  for (const secret of [[old], [fresh, old], [old, fresh]]) await beginWith(secret);
  await assert.rejects(beginWith("a secret of somebody else"), hasCode("UNAUTHENTICATED"));
  await assert.rejects(beginWith([{ ...fresh, secret: "the right id, the wrong secret" }]), hasCode("UNAUTHENTICATED"));
  for (const byMs of [-120_000, 120_000]) {
    await assert.rejects(beginWith([fresh], { now: () => Date.now() + byMs }), (error: QuorateError) => {
      assert.match(error.message, /the clocks differ/);
      return hasCode("UNAUTHENTICATED")(error);
    });
  }
  const other = httpParticipant("store", bank.url, { secret: [fresh] });
  await assert.rejects(other.begin("t-9", CALL), hasCode("UNAUTHENTICATED"));
  // Modifies each signed part of the request in transit, and finally removes the headers altogether.
  const changes: ((init: SentRequest) => readonly [string, RequestInit])[] = [
    (init) => ["", { ...init, body: '{"more":1}' }],
    (init) => ["", { ...init, headers: { ...init.headers, "quorate-timestamp": String(Date.now() + 1) } }],
    (init) => ["", { ...init, headers: { ...init.headers, "quorate-idempotency-key": "t-20/prepare" } }],
    (init) => ["x", init],
    (init) => ["", { ...init, headers: {} }],
  ];
  for (const change of changes) {
    const send = (url: string, init: RequestInit): Promise<Response> => {
      const [suffix, changed] = change(init as SentRequest);
      return fetch(url.replace("/t-20/", `/t-20${suffix}/`), changed);
    };
    const participant = bank.participant({ secret: [fresh], fetch: send });
    await assert.rejects(participant.begin("t-20", CALL), hasCode("UNAUTHENTICATED"));
  }
  assert.equal(bank.database.log.length, 3);
});

test("a response is accepted only if the service signed it for this request", async () => {
  const bank = await Bank.open();
  const forged: (() => Promise<Response>)[] = [
    async () => new Response('{"vote":"yes"}'),
    async () => new Response('{"vote":"yes"}', { headers: { "quorate-signature": "0".repeat(64) } }),
    // A valid signature, but for another request.
    async () => {
      const signatures = new Signatures(SECRET);
      const body = new TextEncoder().encode('{"vote":"yes"}');
      const { hex } = await signatures.signResponse("default", { requestSignature: "0".repeat(64), status: 200, body });
      return new Response(body, { headers: { "quorate-signature": hex } });
    },
    async () => new Response("not here", { status: 404 }),
  ];
  for (const [n, forge] of forged.entries()) {
    let isForged = false;
    const send = (url: string, init: RequestInit): Promise<Response> => (isForged ? forge() : fetch(url, init));
    const branch = await bank.participant({ fetch: send }).begin(`t-${n}`, CALL);
    isForged = true;
    await assert.rejects(branch.prepare(CALL), hasCode("UNAUTHENTICATED"));
  }
});

test("a call whose result cannot be converted to JSON succeeds, and reading what is missing throws", async (t) => {
  t.mock.method(process, "emitWarning", () => undefined);
  const deep = Array.from({ length: 100_000 }).reduce((inner) => [inner], null);
  const bank = await Bank.open({ work: (_, { path }) => (path === "object" ? { id: 7, deep } : deep) });
  const branch = await bank.participant().begin("t-1", CALL);
  const [object, array] = [await branch.handle.call("object"), await branch.handle.call("array")];
  assert.equal(object.id, 7);
  for (const read of [() => object.deep, () => array[0], () => JSON.stringify(array)]) {
    assert.throws(read, hasCode("RESULT_NOT_STORED"));
  }
  await branch.commitAlone(CALL);
});

test("an HTTP participant enforces the size and branch limits, and rejects invalid arguments", async () => {
  const bank = await Bank.open({ maxBytes: 2_000, maxBranches: 2 });
  const participant = bank.participant();
  const branch = await participant.begin("t-1", CALL);
  const large = { to: "x".repeat(3_000), by: 1 };
  await assert.rejects(branch.handle.call("add", large), hasCode("REQUEST_TOO_LARGE"));
  const limited = bank.participant({ maxBytes: 1_000 });
  const small = await limited.begin("t-2", CALL);
  await assert.rejects(small.handle.call("add", large), hasCode("INVALID_ARGUMENT"));
  await assert.rejects(participant.begin("t-3", CALL), hasCode("EXHAUSTED", true));
  const signal = AbortSignal.abort(new QuorateError("ABORTED", 1, "stop"));
  await assert.rejects(participant.begin("t-4", { signal }), hasCode("ABORTED"));
  const invalid = hasCode("INVALID_ARGUMENT");
  await assert.rejects(participant.begin("T 1", CALL), invalid);
  const options = { secret: SECRET };
  assert.throws(() => httpParticipant("a b", bank.url, options), invalid);
  assert.throws(() => httpParticipant("a", "ftp://x", options), invalid);
  assert.throws(() => httpParticipant("a", "nowhere", options), invalid);
  assert.throws(() => httpParticipant("a", bank.url, { secret: "short" }), invalid);
  assert.throws(() => httpParticipant("a", bank.url, { secret: [] }), invalid);
  assert.throws(() => httpParticipant("a", bank.url, { secret: SECRET, timeoutMs: 0 }), invalid);
  assert.throws(() => participantHandler(bank.memory, { secret: SECRET, work: () => 1, idleMs: -1 }), invalid);
});

test("the signatures match the examples in the protocol reference", async () => {
  const page = readFileSync(new URL("../../../docs/internals/http-protocol.md", import.meta.url), "utf8");
  const [request, response] = [...page.matchAll(/quorate-signature: ([0-9a-f]{64})\n\n(.*)\n/g)];
  const signatures = new Signatures(SECRET);
  const bytes = (text = ""): Uint8Array => new TextEncoder().encode(text);
  const name = "quorate-0123456789abcdef-1-2-3";
  const signed = {
    audience: "stock",
    path: `/branches/${name}/prepare`,
    timestamp: 1_767_225_600_000,
    idempotencyKey: `${name}/prepare`,
    body: bytes(request?.[2]),
  };
  const { keyId, hex } = await signatures.signRequest(signed);
  assert.equal(hex, request?.[1]);
  const responseSignature = await signatures.signResponse(keyId, {
    requestSignature: hex,
    status: 200,
    body: bytes(response?.[2]),
  });
  assert.equal(responseSignature.hex, response?.[1]);
});
