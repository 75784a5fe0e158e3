import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import { AclOperations, AclPermissionTypes, ResourcePatternTypes, ResourceTypes } from "@platformatic/kafka";
import { connect, type KafkaOptions } from "../../../src/backends/kafka/index.ts";
import { derivedName } from "../../../src/backends/kafka/layout.ts";
import { eventually } from "../../support/eventually.ts";
import { becomes, LIMIT, next, take, valuesOf } from "../messages/steps.ts";
import { type Context, LONG_TIMEOUTS, PASSWORD } from "./context.ts";
import { warned } from "./warnings.ts";

export function security(context: () => Context): void {
  const saslUrl = (credentials: string): string => `kafkas://${credentials}127.0.0.1:${context().ports.sasl}`;
  const trusting = (): KafkaOptions => ({ ...LONG_TIMEOUTS, tls: { ca: context().tls.ca } });

  for (const mechanism of ["PLAIN", "SCRAM-SHA-256", "scram-sha-512"]) {
    test(`SASL ${mechanism} over TLS authenticates the client, and a wrong password fails with AUTH_FAILED without being shown`, async () => {
      await using client = await connect(`${saslUrl(`app:${PASSWORD}@`)}?mechanism=${mechanism}`, trusting());
      const topic = client.topic(mechanism, { partitions: 1 });
      await topic.publish("hello");
      assert.deepEqual(valuesOf(await take(topic.group(mechanism), 1)), ["hello"]);
      const refused = connect(`${saslUrl("app:hunter2@")}?mechanism=${mechanism}`, trusting());
      await assert.rejects(refused, { code: "AUTH_FAILED" });
      await assert.rejects(refused, (error) => !inspect(error, { depth: 10 }).includes("hunter2"));
    });
  }

  test("mTLS works, and the error identifies each misconfiguration", async () => {
    const { ports, server, tls } = context();
    const url = `kafkas://127.0.0.1:${ports.mtls}`;
    await using client = await connect(url, { ...LONG_TIMEOUTS, tls });
    assert.equal((await client.topic("mtls", { partitions: 1 }).publish("x")).offset, "0:0");
    const cases: [string, KafkaOptions, RegExp][] = [
      [url, LONG_TIMEOUTS, /certificate/],
      [url, trusting(), /tls/i],
      [url, { ...LONG_TIMEOUTS, tls: { ...tls, serverName: "other.test" } }, /other\.test/],
      [url, { ...LONG_TIMEOUTS, tls: { ...tls, serverName: "127.0.0.9" } }, /127\.0\.0\.9 is not in the cert/],
      [`kafka://127.0.0.1:${ports.mtls}`, LONG_TIMEOUTS, /TLS/],
      [`kafkas://${server.address}`, LONG_TIMEOUTS, /TLS/],
      [`kafka://app:x@${server.address}`, LONG_TIMEOUTS, /SASL/],
      [saslUrl(""), trusting(), /SASL/],
      [saslUrl("app@"), trusting(), /both a username and a password/],
      [`${server.url}?mechanism=md5`, LONG_TIMEOUTS, /SCRAM-SHA-512/],
      [`kafka://127.0.0.1:${ports.proxied}`, LONG_TIMEOUTS, /advertised\.listeners/],
    ];
    for (const [target, options, message] of cases)
      await assert.rejects(connect(target, options), { message }, `${target} ${message}`);
  });

  test("Read and Write permissions suffice for an existing topic, and no message is lost if dead-lettering is denied", async () => {
    await context().createTopic("acl", {});
    await using guest = await connect(saslUrl(`guest:${PASSWORD}@`), trusting());
    const topic = guest.topic("acl");
    const group = topic.group("acl");
    const denied = { code: "PERMISSION_DENIED", message: /acl/ };
    await assert.rejects(topic.publish("x"), denied);
    await assert.rejects(group.consumer().receive(LIMIT), denied);
    const acl = {
      resourceName: "acl",
      resourcePatternType: ResourcePatternTypes.LITERAL,
      principal: "User:guest",
      host: "*",
      permissionType: AclPermissionTypes.ALLOW,
    };
    const creations = [
      { ...acl, resourceType: ResourceTypes.GROUP, operation: AclOperations.READ },
      { ...acl, resourceType: ResourceTypes.TOPIC, operation: AclOperations.READ },
      { ...acl, resourceType: ResourceTypes.TOPIC, operation: AclOperations.WRITE },
    ];
    await context().admin.createAcls({ creations });
    await eventually("the ACLs apply", () => topic.publish("kept"), { withinMs: 20_000 });
    const consumer = group.consumer();
    await assert.rejects((await next(consumer)).reject("no"), denied);
    await assert.rejects(consumer.receive(LIMIT), denied);
    await consumer.close();
    assert.deepEqual(valuesOf(await take(group, 1)), ["kept"]);
  });

  /** Lets the user `guest` read and write the topics and groups whose names start with `prefix`. */
  const aclsFor = (prefix: string) => {
    const acl = {
      resourceName: prefix,
      resourcePatternType: ResourcePatternTypes.PREFIXED,
      principal: "User:guest",
      host: "*",
      permissionType: AclPermissionTypes.ALLOW,
    };
    return [
      { ...acl, resourceType: ResourceTypes.GROUP, operation: AclOperations.READ },
      { ...acl, resourceType: ResourceTypes.TOPIC, operation: AclOperations.READ },
      { ...acl, resourceType: ResourceTypes.TOPIC, operation: AclOperations.WRITE },
    ];
  };

  test("a running processor outlasts the revocation of its ACLs, and reports it", async () => {
    const { admin, client } = context();
    const topic = client.topic("revoked", { partitions: 1 });
    await admin.createAcls({ creations: aclsFor("revoked") });
    await topic.publish("before");
    await using guest = await connect(saslUrl(`guest:${PASSWORD}@`), trusting());
    await eventually("the ACLs apply", () => guest.topic("revoked").group("revoked").lag(), { withinMs: 20_000 });
    const seen = new Set<string>();
    await using processor = guest
      .topic("revoked")
      .group("revoked")
      .process(async ({ value }) => seen.add(value));
    await becomes("the values", () => [...seen], ["before"]);
    await admin.deleteAcls({ filters: aclsFor("revoked") });
    await Promise.race([processor.ended, warned(/^QUORATE_STALLED.*group "revoked".*AUTHORIZATION_FAILED/)]);
    await topic.publish("after");
    await admin.createAcls({ creations: aclsFor("revoked") });
    await becomes("the values", () => [...seen], ["before", "after"]);
  });

  test("create: false needs only Read and Write, and a failed message waits for its dead-letter topic", async () => {
    await context().createTopic("readwrite", {});
    await context().admin.createAcls({ creations: aclsFor("readwrite") });
    await using guest = await connect(saslUrl(`guest:${PASSWORD}@`), { ...trusting(), create: false });
    const topic = guest.topic("readwrite", { retainMs: 1e9 });
    await eventually("the ACLs apply", () => topic.publishAll(["bad", "behind"], { key: "a" }), { withinMs: 20_000 });
    await topic.publish("other", { key: "b" });
    const group = topic.group("readwrite", { attempts: 1 });
    const [seen, failed] = [[] as string[], [] as string[]];
    await using processor = group.process(async ({ value }) => {
      if (seen.push(value) === 1) throw new Error("cannot be handled");
    });
    processor.on("failed", ({ id }) => failed.push(id));
    const [dead, replay] = (["dead", "replay"] as const).map((kind) => derivedName(kind, "readwrite", "readwrite"));
    await warned(new RegExp(`^QUORATE_STALLED.*0:0 cannot be dead-lettered.*${dead} does not exist.*policy=compact`));
    assert.deepEqual([seen, failed, (await group.lag()).messages], [["bad", "other"], [], 3]);
    await context().createTopic(String(dead), { "cleanup.policy": "compact" });
    await becomes("the progress", () => [seen.at(-1), failed], ["behind", ["0:0"]]);
    await assert.rejects(group.deadLetters.replay("0:0"), { code: "NOT_FOUND" });
    await context().createTopic(String(replay), { "retention.ms": "-1" });
    assert.equal(await group.deadLetters.replay("0:0"), true);
    await becomes("the replay", () => seen, ["bad", "other", "behind", "bad"]);
  });
}
