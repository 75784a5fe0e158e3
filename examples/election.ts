import { connect, type Leadership } from "quorate";

const endpoints = process.env.QUORATE_ENDPOINTS ?? "http://127.0.0.1:2379";
await using one = await connect(endpoints);
await using two = await connect(endpoints);
const name = "guide/scheduler";

// An observer receives the leaders in order.
const seen: string[] = [];
const stop = new AbortController();
const watching = (async () => {
  for await (const leader of one.election(name).observe({ signal: stop.signal })) {
    if (leader === null) continue;
    seen.push(leader.value);
    if (leader.value === "two: ready") stop.abort();
  }
})();

const first: Leadership = await one.election(name).campaign("one");
const candidate = two.election(name).campaign("two");
while ((await one.election(name).status()).length < 2);
console.log("leader:", (await one.election(name).leader())?.value);

await until("one");
await first.resign();
const second = await candidate;
console.log(
  "next leader:",
  (await one.election(name).leader())?.value,
  "- larger fencing token:",
  second.fence > first.fence,
);
// Fence the leader's writes so that they fail once leadership is lost.
await two.kv.put("guide/scheduler/epoch", `${second.fence}`, { lock: second });
await until("two");
await second.proclaim("two: ready");
await watching;
console.log("seen:", seen.join(" | "));
await second.resign();

async function until(value: string): Promise<void> {
  while (seen.at(-1) !== value) await new Promise((resolve) => setTimeout(resolve, 10));
}
