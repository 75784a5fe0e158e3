import { connect } from "quorate";

await using q = await connect(process.env.QUORATE_ENDPOINTS ?? "http://127.0.0.1:2379");
await q.kv.delete({ prefix: "counter/guide/" });

// Each add() returns the new value.
const orders = q.counter("guide/orders");
console.log(await orders.add(), await orders.add(5), await orders.add(-2));
const numbers = await Promise.all(Array.from({ length: 10 }, () => orders.add()));
console.log("ten concurrent adds, all different:", new Set(numbers).size === 10, "- now", await orders.get());

// Concurrent calls share a request.
const requests = q.counter("guide/requests");
const { revision: before } = await q.kv.put("guide/mark", "");
const counted = await Promise.all(Array.from({ length: 1_000 }, () => requests.add()));
const { revision: after } = await q.kv.put("guide/mark", "");
console.log("a thousand adds, all different:", new Set(counted).size === 1_000, "- now", await requests.get());
console.log("in fewer than ten writes:", after - before < 10);
