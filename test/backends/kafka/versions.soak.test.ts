/** Tests the oldest broker and the oldest peer library that the backend supports. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { connect } from "../../../src/backends/kafka/index.ts";
import { eventually } from "../../support/eventually.ts";
import { fromMaven, fromNpm } from "../../support/install.ts";
import { freePort } from "../../support/ports.ts";
import { missing, output } from "../../support/programs.ts";
import { ServerProcess } from "../../support/server-process.ts";
import { LONG_TIMEOUTS } from "./context.ts";
import { KAFKA, KCAT } from "./server.ts";
import { tour } from "./tour.ts";

// Java 25 has no JAXB, and needs a newer ZooKeeper client than Kafka's own.
const OLDEST_KAFKA = fromMaven("Kafka 0.11", [
  "org.apache.kafka:kafka_2.12:0.11.0.3",
  "org.apache.zookeeper:zookeeper:3.5.10",
  "javax.xml.bind:jaxb-api:2.3.1",
]);
const OLDEST_PEER = fromNpm("@platformatic/kafka 2.12", ["@platformatic/kafka@2.12.0"]);

test("Kafka 0.11 on default settings serves producers, consumers and dead letters", {
  skip: missing(OLDEST_KAFKA) || missing(KCAT),
}, async (t) => {
  const [zookeeper, broker] = [new ServerProcess({ name: "ZooKeeper" }), new ServerProcess({ name: "Kafka" })];
  t.after(() => Promise.all([broker.remove(), zookeeper.remove()]));
  const [zookeeperPort, port] = [await freePort(), await freePort()];
  const start = (server: ServerProcess, main: string, settings: readonly string[]): void => {
    writeFileSync(join(server.folder, "settings"), settings.join("\n"));
    const classes = join(OLDEST_KAFKA.directory, "lib", "*");
    server.start("java", ["-Xmx512m", "-Dzookeeper.admin.enableServer=false", "-cp", classes, main, "settings"]);
  };
  start(zookeeper, "org.apache.zookeeper.server.ZooKeeperServerMain", [
    `dataDir=${zookeeper.folder}`,
    "clientPortAddress=127.0.0.1",
    `clientPort=${zookeeperPort}`,
  ]);
  start(broker, "kafka.Kafka", [
    `zookeeper.connect=127.0.0.1:${zookeeperPort}`,
    "zookeeper.connection.timeout.ms=60000",
    `listeners=PLAINTEXT://127.0.0.1:${port}`,
    `log.dirs=${join(broker.folder, "data")}`,
    "offsets.topic.replication.factor=1",
  ]);
  await eventually(
    "Kafka serves requests",
    () =>
      output("kcat", ["-b", `127.0.0.1:${port}`, "-L", "-m", "1"]).then((text) =>
        assert.match(text, /1 brokers:\n +broker \d/),
      ),
    { withinMs: 30_000, everyMs: 500 },
  );
  await using client = await connect(`kafka://127.0.0.1:${port}`, LONG_TIMEOUTS);
  await tour(client, "old");
});

test("the oldest allowed @platformatic/kafka passes the integration tests", {
  skip: missing(KAFKA) || missing(KCAT) || missing(OLDEST_PEER),
}, async () => {
  const parentURL = pathToFileURL(join(OLDEST_PEER.directory, "package.json"));
  // Only the backend gets the old version. The tests keep the current one as their independent client.
  const hook = `
    import { registerHooks } from "node:module";
    let isUsed = false;
    process.on("exit", () => { if (!isUsed) process.exitCode = 1; });
    registerHooks({
      resolve(name, context, next) {
        if (!name.startsWith("@platformatic/kafka") || !context.parentURL.includes("/src/")) return next(name, context);
        isUsed = true;
        return next(name, { ...context, parentURL: ${JSON.stringify(parentURL)} });
      },
    });`;
  const suites = "--test-name-pattern=interoperability|security|producer and protocol|network faults";
  const args = ["--import", `data:text/javascript,${encodeURIComponent(hook)}`, suites];
  await output(process.execPath, [...args, join(import.meta.dirname, "kafka.extended.test.ts")], {
    timeoutMs: 600_000,
    env: { NODE_TEST_CONTEXT: undefined },
  });
});
