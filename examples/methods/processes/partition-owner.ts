// Serves the orders of the partitions that it owns, from memory. It stores each order before it responds.
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { connect, type OwnedPartition } from "quorate";
import { ready } from "../support/demo.ts";

const [endpoint = "", id = "", count = ""] = process.argv.slice(2);
const q = await connect(endpoint);
const orders = q.partitions("orders", { count: Number(count) });
const owned = new Map<number, OwnedPartition & { readonly placed: Set<string> }>();

/** Returns the HTTP status. It is idempotent, and expects one request at a time. */
async function place(order: string): Promise<number> {
  const mine = owned.get(orders.partitionOf(order));
  if (mine === undefined || mine.signal.aborted) return 421;
  mine.placed.add(order);
  await q.kv.put(`orders/${mine.partition}`, [...mine.placed].join(" "), { lock: mine.hold });
  return 204;
}

const server = createServer((request, response) => {
  void place(request.url?.split("/").at(-1) ?? "")
    .catch(() => 503)
    .then((status) => response.writeHead(status).end());
});
await once(server.listen(0, "127.0.0.1"), "listening");

ready();
await orders.own(
  async (mine) => {
    const stored = await q.kv.get(`orders/${mine.partition}`);
    if (!mine.signal.aborted) owned.set(mine.partition, { ...mine, placed: new Set(stored?.value.split(" ")) });
  },
  { value: `http://127.0.0.1:${(server.address() as AddressInfo).port}/${id}` },
);
