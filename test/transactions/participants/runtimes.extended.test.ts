/** HTTP participants on Bun and Deno, which sign with Web Crypto. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { join } from "node:path";
import { test } from "node:test";
import { nodeListener, participantHandler } from "../../../src/core.ts";
import { nodeClock } from "../../../src/shared/node/clock.ts";
import { MemoryDatabase, MemoryParticipant } from "../../../src/transactions/testing/memory-participant.ts";
import { Application } from "../../integrations/frameworks/application.ts";
import { RUNTIMES } from "../../integrations/frameworks/packages.ts";
import { BUN, DENO } from "../../support/other-runtimes.ts";
import { missing } from "../../support/programs.ts";

const options = { skip: missing(RUNTIMES), timeout: 120_000 };
const SCRIPT = join(import.meta.dirname, "runtime-participant.mjs");
const secret = "a secret with ü, € and 😀";

for (const { name, program, flags } of [BUN, DENO]) {
  test(`${name}: a coordinator works with its own and Node's services, times out and cancels`, options, async (t) => {
    const participant = new MemoryParticipant(new MemoryDatabase("bank"), nodeClock);
    const handler = participantHandler(participant, { secret, work: (_, { body }) => body });
    const server = createServer(nodeListener(handler)).listen(0, "127.0.0.1");
    await once(server, "listening");
    t.after(() => server.close().closeAllConnections());
    const url = `http://127.0.0.1:${(server.address() as { port: number }).port}`;
    const env = { DENO_NO_UPDATE_CHECK: "1" };
    assert.match(await new Application(t).run([...flags, SCRIPT, url, secret], env, program), /^passed$/m);
  });
}
