// Kills the holder (processes/redis-holder.ts) of a lock on a real Redis server, and takes the lock over.
import { spawnSync } from "node:child_process";
import { QuorateError } from "quorate";
import { connect } from "quorate/redis";
import { check, checkEqual } from "./support/check.ts";
import { freeUrl } from "./support/cluster.ts";
import { Demo, kill } from "./support/demo.ts";
import { until } from "./support/until.ts";

if (spawnSync("redis-server", ["--version"]).status !== 0) {
  console.error(
    "redis-server is not on the PATH: install Redis 6.2 or later (apt-get install redis-server, or brew install redis)",
  );
  process.exit(1);
}

await using demo = new Demo();
const { hostname, port, host } = new URL(await freeUrl());
const durable = ["--appendonly", "yes", "--appendfsync", "always", "--save", ""];
demo.spawn("redis-server", ["--bind", hostname, "--port", port, "--dir", demo.directory, ...durable]);
const url = `redis://${host}`;
await using q = await until("Redis to start", () => connect(url));
const mutex = q.lock("invoice/42", { label: "two" });

const one = await demo.start("redis-holder", url, "invoice/42", "one");
const { holder } = await mutex.status();
check(holder !== null, "the lock has no holder after its acquisition");
console.log(`process ${holder.label} holds a lock on Redis`);
await tryLock("while its holder is alive");

await kill(one);
console.log("killed one; its lock expires within 10 s");
await tryLock("before it had expired");

await using lock = await mutex.acquire({ timeoutMs: 30_000, detached: true }).catch((error: unknown) => {
  check(!(error instanceof QuorateError && error.code === "TIMEOUT"), "the dead holder kept the lock for 30 s");
  throw error;
});
const successor = (await mutex.status()).holder?.label;
console.log(`process ${successor} waited, and holds the lock`);
checkEqual("the holder", successor, "two");
console.log("  its fencing token is larger:", lock.fence > holder.fence);
check(lock.fence > holder.fence, `the fencing token went from ${holder.fence} to ${lock.fence}`);

async function tryLock(when: string): Promise<void> {
  await using taken = await mutex.tryAcquire();
  console.log("  free for process two:", taken !== null);
  check(taken === null, `the lock was granted again ${when}`);
}
