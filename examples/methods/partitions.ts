// Sends orders to the owners of their partitions (processes/partition-owner.ts), while one joins and another is killed.
import type { ChildProcess } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, QuorateError } from "quorate";
import { checkEqual } from "./support/check.ts";
import { startStore } from "./support/cluster.ts";
import { Demo, kill } from "./support/demo.ts";
import { until } from "./support/until.ts";

const COUNT = 24;

await using demo = new Demo();
const { url } = await startStore(demo);
await using q = await connect(url);
const orders = q.partitions("orders", { count: COUNT });
/** One key of each partition. */
const keys = [...new Map(Array.from({ length: 500 }, (_, n) => [orders.partitionOf(`${n}`), `${n}`])).values()];

function start(id: string): Promise<ChildProcess> {
  return demo.start("partition-owner", url, id, String(COUNT));
}

/** Waits until the processes `ids` have equal shares. Returns the fencing tokens, which change with each move. */
async function showShares(...ids: string[]): Promise<(bigint | undefined)[]> {
  return await until(`equal shares for ${ids.join(", ")}`, async () => {
    const owners = await Promise.all(keys.map((key) => orders.ownerOf(key)));
    const shareOf = (id: string): number => owners.filter((owner) => owner?.value.endsWith(`/${id}`)).length;
    if (ids.some((id) => shareOf(id) !== COUNT / ids.length)) return false;
    console.log(`  ${COUNT} partitions (${ids.map((id) => `${id} ${shareOf(id)}`).join(", ")})`);
    return owners.map((owner) => owner?.fence);
  });
}

function showMoves(before: readonly unknown[], after: readonly unknown[]): void {
  const moves = after.filter((fence, at) => fence !== before[at]).length;
  console.log(`  ${moves} moved, and ${COUNT - moves} kept running`);
  checkEqual("partitions that moved", moves, COUNT / 4);
}

const acknowledged: string[] = [];
async function placeOrders(signal: AbortSignal): Promise<void> {
  // An order that has failed may be stored, so it is sent until it is acknowledged.
  let hasFailed = false;
  while (!signal.aborted || hasFailed) {
    const order = `order-${acknowledged.length}`;
    const { status } = await orders.call(
      order,
      (owner, attempt) => fetch(`${owner.value}/${order}`, { method: "PUT", signal: attempt.signal }),
      { idempotent: true, timeoutMs: 90_000 },
    );
    hasFailed = status !== 204;
    if (!hasFailed) acknowledged.push(order);
    await sleep(10);
  }
}

async function awaitOrdersEverywhere(): Promise<void> {
  const from = acknowledged.length;
  const served = (): Set<number> => new Set(acknowledged.slice(from).map((order) => orders.partitionOf(order)));
  await until("a new order in every partition", () => Promise.resolve(served().size === COUNT));
}

const [a] = await Promise.all([start("a"), start("b"), start("c")]);
console.log("started a, b and c, and a client that keeps placing orders");
const atFirst = await showShares("a", "b", "c");
const stop = new AbortController();
const traffic = placeOrders(stop.signal).catch((error: unknown) => {
  // A failed check closes the client, and is the error to show.
  if (!(error instanceof QuorateError && error.code === "CLOSED")) throw error;
});
await awaitOrdersEverywhere();

await start("d");
console.log("started d");
const afterJoin = await showShares("a", "b", "c", "d");
showMoves(atFirst, afterJoin);
await awaitOrdersEverywhere();

await kill(a);
console.log("killed a; its session expires within 10 s");
showMoves(afterJoin, await showShares("b", "c", "d"));
await awaitOrdersEverywhere();
stop.abort();
await traffic;

const stored: string[] = [];
for await (const { value } of q.kv.range({ prefix: "orders/" })) stored.push(...value.split(" "));
checkEqual("lost orders", acknowledged.filter((order) => !stored.includes(order)).length, 0);
checkEqual("stored orders", stored.length, acknowledged.length);
console.log("every order was acknowledged, and is stored once");
