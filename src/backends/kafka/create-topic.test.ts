import assert from "node:assert/strict";
import { test } from "node:test";
import type { Cluster } from "./cluster.ts";
import { createTopic } from "./create-topic.ts";
import { fromProtocol } from "./errors.ts";
import { groupTopics, type TopicSpec, topicSpec } from "./topic-spec.ts";

type Config = Record<string, string>;
const MIB = 2 ** 20;
const { deadTopic } = groupTopics(topicSpec("orders", {}, true), "billing");
const sizeOf = (config: Config): number => Number(config["max.message.bytes"] ?? 0);

/** Creates a topic on a controller whose policy gives no reasons. Returns the configuration that it stored. */
async function create(spec: TopicSpec, allows: (config: Config) => boolean, sourceBytes?: number): Promise<Config> {
  const stored: Config[] = [];
  const send = async (...[, , [topic], , validateOnly]: [0, 0, [{ configs: Config[] }], 0, boolean]) => {
    const config = Object.fromEntries(topic.configs.map(({ name, value }) => [name, value]));
    if (allows(config) && !validateOnly) stored.push(config);
    return { topics: [{ errorCode: allows(config) ? 0 : 44 }] };
  };
  const cluster = {
    peer: { createTopicsV5: {} },
    control: { send },
    progress: { clock: {} },
    describe: async () => ({}),
    errorOf: (_code: number, action: string) =>
      fromProtocol({ id: "POLICY_VIOLATION", message: "refused", canRetry: false }, action),
  };
  await createTopic(cluster as unknown as Cluster, { ...spec }, sourceBytes);
  assert.equal(stored.length, 1);
  return stored[0] ?? {};
}

test("a dead-letter topic gets the largest size limit that the policy allows", async () => {
  const cases = [
    [Infinity, MIB, 64 * MIB],
    [8 * MIB, MIB, 8 * MIB],
    [20 * MIB, 12 * MIB, 12 * MIB + 65_536],
    [2 * MIB, 2 * MIB, 2 * MIB],
    [0, MIB, 0],
  ] as const;
  for (const [cap, source, expected] of cases) {
    const config = await create(deadTopic, (one) => sizeOf(one) <= cap, source);
    assert.deepEqual([sizeOf(config), config["retention.ms"], config["min.insync.replicas"]], [expected, "-1", "2"]);
  }
});

test("only the settings that the policy refuses are left out, with a warning", async (t) => {
  const warn = t.mock.method(process, "emitWarning", () => undefined);
  const allows = (config: Config): boolean => sizeOf(config) <= 8 * MIB && !("min.insync.replicas" in config);
  assert.deepEqual(await create(deadTopic, allows, MIB), {
    "cleanup.policy": "compact",
    "max.message.bytes": String(8 * MIB),
    "retention.bytes": "-1",
    "retention.ms": "-1",
    "unclean.leader.election.enable": "false",
  });
  assert.match(String(warn.mock.calls[0]?.arguments[0]), /refused min\.insync\.replicas=2 for the topic orders/);
});

test("a setting that the application asked for is never left out", async () => {
  const spec = topicSpec("orders", { retainMs: Infinity }, true);
  await assert.rejects(
    create(spec, (config) => config["retention.ms"] !== "-1"),
    { code: "FAILED_PRECONDITION", message: /POLICY_VIOLATION.*have an operator create it/ },
  );
});
