// The tables of tested versions, from package.json and from the packages that tests install as "name@version".
import { code, table } from "./markdown.mjs";
import { filesOf, read } from "./sources.mjs";

const PEERS = {
  pg: "`postgres://` URLs and `postgres()`",
  mysql2: "`mariadb()` and `mysql()`",
  "@redis/client": "`quorate/redis` with a URL",
  "node-zookeeper-client": "`quorate/zookeeper`",
  "@kubernetes/client-node": "`quorate/kubernetes`",
  amqplib: "`quorate/rabbitmq`",
  "@platformatic/kafka": "`quorate/kafka`",
  "@aws-sdk/client-s3": "`s3()`",
  "@nestjs/common": "`quorate/nestjs`",
  "@nestjs/core": "`quorate/nestjs`",
  "@opentelemetry/api": "[Traces and metrics](../operations/monitoring.md#opentelemetry), otherwise off",
};

/** The other packages with which the manual shows Quorate. */
const OTHERS = [
  "@sentry/node",
  "ai",
  "bullmq",
  "drizzle-orm",
  "hono",
  "ioredis",
  "jest",
  "kysely",
  "next",
  "postgres",
  "prisma",
  "typescript",
];

export function versionTables() {
  const { devDependencies, peerDependencies } = JSON.parse(read("package.json"));
  const installed = filesOf(["test/**/*.ts", "scripts/package-check.mjs"]).flatMap((file) =>
    Array.from(read(file).matchAll(/"(@?[\w./-]+)@(\d+\.\d+\.\d+)"/g), ([, name, version]) => [name, version]),
  );
  const pins = Map.groupBy([...Object.entries(devDependencies), ...installed], ([name]) => name);
  const tested = (name) => {
    if (!pins.has(name)) throw new Error(`no test pins a version of ${name}`);
    const minors = new Set(pins.get(name).map(([, version]) => version.replace(/\.\d+$/, "")));
    return [...minors].sort((a, b) => a.localeCompare(b, "en", { numeric: true })).join(", ");
  };
  const peers = Object.entries(peerDependencies).map(([name, range]) => {
    if (!(name in PEERS)) throw new Error(`say in scripts/tables/versions.mjs what ${name} is needed for`);
    return [code(name), code(range), tested(name), PEERS[name]];
  });
  const others = OTHERS.map((name) => [code(name), tested(name)]);
  return new Map([
    ["Optional peer dependencies", table(["Package", "Allowed", "Tested", "Needed for"], peers)],
    ["Other tested packages", table(["Package", "Tested"], others)],
  ]);
}
