/** Tests the failure policy that all brokers share. The tests run one at a time, because they need `fullProxy`. */
import assert from "node:assert/strict";
import { setTimeout as delay } from "node:timers/promises";
import { eventually } from "../../support/eventually.ts";
import { collect as collectAll, httpResponse, warningsAbout } from "../conformance/policy.ts";
import type { MessageSuite } from "./context.ts";
import { becomes, collect, isConfirmed, LIMIT, next } from "./steps.ts";

const PROXY_STATUSES = [404, 403, 502, 400, 401, 429, 503, 200];

export function policy(suite: MessageSuite): void {
  suite.test("a client's first call waits through an outage, beside one with a shorter timeout", async (name) => {
    using proxy = await suite.fullProxy();
    await using client = await suite.connect(suite.fixture.policy?.shortSilence, proxy.port);
    proxy.refuse(() => "");
    await delay(1_000);
    const channel = suite.open(name, {}, client);
    const short = assert.rejects(channel.send("short", { timeoutMs: 8_000 }), { code: "TIMEOUT" });
    await Promise.all([channel.send("patient", LIMIT), short.then(() => proxy.heal())]);
  });

  suite.test("a processor and a waiting send outlast a proxy's refusals, which are reported once", async (name) => {
    using proxy = await suite.fullProxy();
    using warnings = warningsAbout(proxy.port);
    await using client = await suite.connect({ logger: warnings.logger }, proxy.port);
    const states = collectAll(client.status());
    const channel = suite.open(name, { attempts: 100 }, client);
    await using processor = collect(channel);
    await channel.send("before", LIMIT);
    await processor.handled(["before"]);
    assert.equal(states.at(-1)?.is, "connected");

    let refusals = 0;
    proxy.refuse(() => httpResponse(PROXY_STATUSES[refusals++ % PROXY_STATUSES.length]));
    const refusedAt = performance.now();
    await until(() => assert.deepEqual(warnings.codes, ["QUORATE_STALLED"]));
    assert.ok(performance.now() - refusedAt > 9_000, "the warning came before 10 s had passed");
    await until(() => assert.ok(states.at(-1)?.is === "connecting" && states.at(-1).error instanceof Error));
    const refusalsBefore = refusals;
    const sending = channel.send("during", LIMIT);
    await until(() => assert.ok(refusals > refusalsBefore));

    proxy.heal();
    await sending;
    await Promise.race([processor.ended, processor.handled(["during"])]);
    await until(() => assert.deepEqual(warnings.codes, ["QUORATE_STALLED", "QUORATE_RECOVERED"]));
    assert.deepEqual(warnings.logged, warnings.codes);
    await until(() => assert.equal(states.at(-1)?.is, "connected"));
    await processor.drain();
    await client.close();
    await until(() => assert.equal(states.at(-1)?.is, "closed"));
  });

  suite.test("a sender and a processor replace connections that die silently", async (name) => {
    using proxy = await suite.fullProxy();
    await using client = await suite.connect(suite.fixture.policy?.shortSilence, proxy.port);
    const channel = suite.open(name, { attempts: 100 }, client);
    await using processor = collect(channel);
    await becomes("a send is confirmed", () => isConfirmed(channel.send("before", LIMIT)), true);
    await processor.handled(["before"]);
    proxy.killSilently();
    await until(async () => assert.ok(await isConfirmed(channel.send("after", LIMIT))));
    await processor.handled(["after"]);
  });

  if (suite.fixture.policy?.needsNoCreation) return;
  suite.test("with create: false, a missing queue or topic fails promptly and is not created", async (name) => {
    await using client = await suite.connect({ create: false });
    const channel = suite.open(name, {}, client);
    const missing = { code: "NOT_FOUND", message: new RegExp(`${name}.*create`) };
    await assert.rejects(channel.send("x", LIMIT), missing);
    await assert.rejects(channel.process(async () => undefined).ended, missing);
    await assert.rejects(next(channel.consumer()), missing);
    await suite.open(name).send("created", LIMIT);
    await becomes("a send is confirmed", () => isConfirmed(channel.send("x", LIMIT)), true);
  });
}

function until(check: () => unknown): Promise<void> {
  return eventually(String(check), check, { withinMs: 30_000 });
}
