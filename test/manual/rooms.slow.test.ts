/** The application of examples/rooms in one process, and the check that its harness ends with. */
// Needs its own process: it resolves "quorate" to the sources.
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { verifyRoom } from "../../examples/rooms/harness/verify.ts";
import { start } from "../../src/index.ts";
import "./example-imports.ts";

const { createFrontEnd } = await import("../../examples/rooms/app/front-end.ts");
const { append, history } = await import("../../examples/rooms/app/log.ts");
const { runOwner } = await import("../../examples/rooms/app/owner.ts");

const dataDir = mkdtempSync(join(tmpdir(), "quorate-rooms-"));
const q = await start({ dataDir, timeoutMs: 60_000, sessionTtlMs: 60_000 });
after(async () => {
  await q.close();
  rmSync(dataDir, { recursive: true });
});

const draftOf = (id) => ({ id, user: "ada", text: `text of ${id}`, owner: "chat-1" });
const idsIn = async (room) => (await history(q, room, Infinity)).map(({ id }) => id);

test("a former owner cannot overwrite its successor's message", async () => {
  const former = { hold: await q.lock("fenced").acquire() };
  await append(q, former, "fenced", draftOf("a"));
  await former.hold.release();
  await using hold = await q.lock("fenced").acquire();
  await append(q, { hold }, "fenced", draftOf("b"));
  await assert.rejects(append(q, former, "fenced", draftOf("c")), { code: "FENCED" });
  assert.deepEqual(await idsIn("fenced"), ["a", "b"]);
});

test("a write that was applied but reported as failed keeps its number", async (t) => {
  await using hold = await q.lock("lost").acquire();
  const owned = { hold };
  await append(q, owned, "lost", draftOf("a"));
  const txn = q.store.txn.bind(q.store);
  const { mock } = t.mock.method(q.store, "txn");
  mock.mockImplementationOnce(async (...args) => {
    await txn(...args);
    throw new Error("the response was lost");
  });
  await assert.rejects(append(q, owned, "lost", draftOf("b")), /the response was lost/);
  assert.equal((await append(q, owned, "lost", draftOf("c"))).number, 3);
  assert.equal((await append(q, owned, "lost", draftOf("b"))).number, 2);
  await append(q, owned, "lost", draftOf("d"));
  assert.deepEqual(await idsIn("lost"), ["a", "b", "c", "d"]);
});

test("the front end stores concurrent messages once, and refuses wrong requests", async () => {
  const stop = new AbortController();
  const owning = runOwner(q, "chat-1", stop.signal, () => undefined);
  const frontEnd = createFrontEnd(q);
  function send(draft, path = "/rooms/lobby", method = "POST") {
    const body = typeof draft === "string" ? draft : JSON.stringify(draft);
    const headers = { "content-length": `${Buffer.byteLength(body)}` };
    return frontEnd(new Request(`http://127.0.0.1${path}`, { method, headers, body }));
  }
  /** An owner can lose its session on a loaded machine. The README says to repeat the request then. */
  async function sendUntilKnown(draft) {
    const response = await send(draft);
    return response.status === 503 ? await sendUntilKnown(draft) : response;
  }

  try {
    const longest = { id: "i".repeat(64), user: "€".repeat(32), text: "\0".repeat(500) };
    const drafts = [draftOf("a"), draftOf("b"), draftOf("a"), longest];
    const [a, b, again, long] = await Promise.all(drafts.map(async (draft) => (await sendUntilKnown(draft)).json()));
    assert.deepEqual(again, a);
    assert.deepEqual(new Set([a.number, b.number, long.number]), new Set([1, 2, 3]));

    assert.equal((await sendUntilKnown({ ...draftOf("a"), text: "another" })).status, 409);
    const wrong = [
      { id: "a/b" },
      { id: "i".repeat(65) },
      { user: "u".repeat(33) },
      { text: "t".repeat(501) },
      { text: "" },
    ];
    for (const change of wrong) assert.equal((await send({ ...draftOf("c"), ...change })).status, 400);
    assert.equal((await send("not JSON")).status, 400);
    assert.equal((await send(draftOf("c"), "/rooms/attic")).status, 404);
    assert.equal((await send(draftOf("c"), "/rooms/lobby", "PUT")).status, 405);
    assert.equal((await send("x".repeat(4_097))).status, 413);
    const stored = await (await frontEnd(new Request("http://127.0.0.1/rooms/lobby"))).json();
    assert.deepEqual(
      stored,
      [a, b, long].sort((x, y) => x.number - y.number),
    );
  } finally {
    stop.abort();
    await owning;
  }
});

test("the final check finds a message that is lost, replaced, repeated or out of order", () => {
  const [a, b] = ["a", "b"].map((id, at) => ({ ...draftOf(id), number: at + 1 }));
  const receipt = (message, sentAt) => ({ room: "lobby", message, sentAt, acknowledgedAt: sentAt + 1 });
  const receipts = [receipt(a, 0), receipt(b, 2)];
  verifyRoom("lobby", [a, b], receipts);
  verifyRoom("lobby", [a, b], [receipt(a, 0.5), receipt(b, 0)]);
  assert.throws(() => verifyRoom("lobby", [a], receipts), /message 2 in lobby: got undefined/);
  assert.throws(() => verifyRoom("lobby", [b], receipts), /the number of message 1/);
  assert.throws(() => verifyRoom("lobby", [a, { ...b, id: "c" }], receipts), /message 2 in lobby/);
  assert.throws(() => verifyRoom("lobby", [a, b, { ...b, number: 3 }], receipts), /different IDs/);
  assert.throws(() => verifyRoom("lobby", [a, b], [receipt(a, 2), receipt(b, 0)]), /sent after its response/);
});
