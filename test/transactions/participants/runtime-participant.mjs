// Calls the Node service at the given URL, and then serves the same operation itself. Run by runtimes.extended.test.ts.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { httpParticipant, nodeListener, participantHandler } from "../../../src/core.ts";
import { nodeClock } from "../../../src/shared/node/clock.ts";
import { MemoryDatabase, MemoryParticipant } from "../../../src/transactions/testing/memory-participant.ts";

const [nodeUrl, secret] = process.argv.slice(2);
const call = { timeoutMs: 30_000, signal: new AbortController().signal };

async function listen(listener) {
  const server = createServer(listener).listen(0, "127.0.0.1");
  await once(server, "listening");
  return `http://127.0.0.1:${server.address().port}`;
}

const participant = new MemoryParticipant(new MemoryDatabase("bank"), nodeClock);
const handler = participantHandler(participant, { secret, work: (_, { body }) => body });
const urls = [nodeUrl, await listen(nodeListener(handler)), await listen(nodeListener((request) => handler(request)))];
for (const [at, url] of urls.entries()) {
  const branch = await httpParticipant("bank", url, { secret }).begin(`quorate-${at}`, call);
  for (const body of ["ü€😀", "€".repeat(50_000)]) assert.equal(await branch.handle.call("echo", body), body);
  await branch.commitAlone(call);
  const stranger = httpParticipant("bank", url, { secret: "another secret, long enough" });
  await assert.rejects(stranger.inDoubt(call), { code: "UNAUTHENTICATED" });
}

const caller = new AbortController();
const silent = httpParticipant("bank", await listen(() => undefined), { secret });
await assert.rejects(silent.inDoubt({ timeoutMs: 200 }), { code: "UNAVAILABLE" });
const cancelling = httpParticipant("bank", await listen(() => caller.abort(new Error("stop"))), {
  secret,
  attemptTimeoutMs: 3_600_000,
});
await assert.rejects(cancelling.inDoubt({ timeoutMs: 3_600_000, signal: caller.signal }), /stop/);
console.log("passed");
process.exit(0);
