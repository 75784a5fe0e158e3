// Serves the orders of the partitions that it owns, from memory. It stores each order before it responds.
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { connect, hasCode, type OwnedPartition } from "quorate";
import { ready } from "../support/demo.ts";

const [endpoint = "", id = "", count = ""] = process.argv.slice(2);
const q = await connect(endpoint);
const orders = q.partitions("orders", { count: Number(count) });
const loaded = new WeakMap<OwnedPartition, Promise<Set<string>>>();

async function load({ partition }: OwnedPartition): Promise<Set<string>> {
  return new Set((await q.kv.get(`orders/${partition}`))?.value.split(" "));
}

/** Is idempotent. A partition's orders share one value, so this expects one request at a time. */
async function place(order: string, mine: OwnedPartition): Promise<void> {
  const placed = await loaded.get(mine);
  if (placed === undefined) throw new Error(`partition ${mine.partition} is not loaded`);
  await q.kv.put(`orders/${mine.partition}`, [...placed.add(order)].join(" "), { lock: mine.hold });
}

const server = createServer((request, response) => {
  const order = request.url?.split("/").at(-1) ?? "";
  void orders
    .run(order, (mine) => place(order, mine))
    .then(
      () => 204,
      (error: unknown) => (hasCode(error, "NOT_OWNER") ? 421 : 503),
    )
    .then((status) => response.writeHead(status).end());
});
await once(server.listen(0, "127.0.0.1"), "listening");

ready();
await orders.own(
  async (mine) => {
    loaded.set(mine, load(mine));
    await loaded.get(mine);
  },
  { value: `http://127.0.0.1:${(server.address() as AddressInfo).port}/${id}` },
);
