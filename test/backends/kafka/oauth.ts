import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { inspect } from "node:util";
import { connect, type KafkaOptions } from "../../../src/backends/kafka/index.ts";
import { eventually } from "../../support/eventually.ts";
import { output } from "../../support/programs.ts";
import { take, valuesOf } from "../messages/steps.ts";
import { type Context, LONG_TIMEOUTS, MODULE } from "./context.ts";
import { ProtocolProxy } from "./protocol-proxy.ts";

/** Returns an unsigned JWT for the user `app`. */
function jwt(lifetimeMs: number): string {
  const parts = [{ alg: "none" }, { sub: "app", exp: (Date.now() + lifetimeMs) / 1_000 }];
  return `${parts.map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".")}.`;
}

export function oauth(context: () => Context): void {
  const url = (): string => `kafka://127.0.0.1:${context().ports.oauth}`;

  test("OAUTHBEARER accepts a token with extensions, and its session does not keep the process alive", async () => {
    const options = { ...LONG_TIMEOUTS, token: `${jwt(600_000)}\n`, oauthBearerExtensions: { logicalCluster: "a-1" } };
    const program = `
      const { connect } = await import(${JSON.stringify(MODULE)});
      const client = await connect(...${JSON.stringify([`${url()}?mechanism=oauthbearer`, options])});
      await client.topic("oauth", { partitions: 1 }).publish("hello");`;
    await output(process.execPath, ["--input-type=module", "-e", program], { timeoutMs: 120_000 });
    await using client = await connect(url(), options);
    assert.deepEqual(valuesOf(await take(client.topic("oauth").group("oauth"), 1)), ["hello"]);
  });

  test("OAUTHBEARER logs in again on the same connection, and outlasts an outage of the token function", async () => {
    using proxy = await ProtocolProxy.start(context().ports.oauth);
    let [isDown, failures] = [false, 0];
    const token = async (): Promise<string> => {
      if (!isDown) return jwt(4_000);
      failures++;
      throw new Error("identity provider is down");
    };
    await using client = await connect(proxy.url, { ...LONG_TIMEOUTS, token });
    const topic = client.topic("oauth-refresh", { partitions: 1 });
    const count = (request: string): number => proxy.requests.filter((one) => one.startsWith(request)).length;
    await topic.publish("first");
    await sleep(4_000);
    assert.equal((await topic.publish("after the first token has expired")).offset, "0:1");
    assert.ok(count("SaslHandshake") > count("ApiVersions 0"), "there are more logins than connections");
    isDown = true;
    await sleep(4_000);
    const published = topic.publish("during the outage");
    await eventually("the login is retried", () => assert.ok(failures > 1), { withinMs: 30_000 });
    isDown = false;
    assert.equal((await published).offset, "0:2");
  });

  test("OAUTHBEARER errors name the cause, and never the token", async () => {
    const expired = jwt(-600_000);
    const failing = (): string => {
      throw Object.assign(new Error("no route"), { request: expired });
    };
    const cases: [KafkaOptions, string, RegExp][] = [
      [{ token: expired }, "AUTH_FAILED", /invalid_token/],
      [{ token: () => ({ value: expired }) as never }, "AUTH_FAILED", /result is not valid \(object/],
      [{ token: failing }, "UNAVAILABLE", /token function failed: no route/],
      [{ token: `Bearer ${expired}` }, "INVALID_ARGUMENT", /without "Bearer "/],
      [{ token: expired, mechanism: "PLAIN" }, "INVALID_ARGUMENT", /need the mechanism OAUTHBEARER/],
      [{ token: expired, oauthBearerExtensions: { auth: "x" } }, "INVALID_ARGUMENT", /extension/],
      [{ mechanism: "OAUTHBEARER" }, "INVALID_ARGUMENT", /needs the option token/],
      [{ username: "app", password: "x" }, "AUTH_FAILED", /mechanism/],
    ];
    for (const [options, code, message] of cases) {
      const refused = connect(url(), { ...LONG_TIMEOUTS, ...options });
      await assert.rejects(refused, { code, message });
      await assert.rejects(refused, (error) => !inspect(error, { depth: 10 }).includes(expired));
    }
  });
}
