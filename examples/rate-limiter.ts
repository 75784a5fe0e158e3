import { connect } from "quorate";

const endpoints = process.env.QUORATE_ENDPOINTS ?? "http://127.0.0.1:2379";
await using one = await connect(endpoints);
await using two = await connect(endpoints);
await one.kv.delete({ prefix: "rate/guide/tokens//" });

// 1,000 tokens per ten seconds, across all clients.
const options = { limit: 1_000, windowMs: 10_000 };
const [ofOne, ofTwo] = [one.rateLimiter("guide/tokens", options), two.rateLimiter("guide/tokens", options)];
const admitted: boolean[] = [];
for (const cost of [300, 150]) admitted.push(await ofOne.tryAcquire({ cost }), await ofTwo.tryAcquire({ cost }));
admitted.push(await ofOne.tryAcquire({ cost: 101 }));
console.log(admitted.map((yes) => (yes ? "allowed" : "denied")).join(" "));
console.log("remaining:", (await ofTwo.status()).remaining);

// After a 429, one client holds the calls of all.
await ofOne.pause(30_000);
console.log("allowed during a pause:", await ofTwo.tryAcquire());
await ofOne.resume();

// acquire() waits for the next window. Waiters with a cost are served in order.
const from = performance.now();
await ofTwo.acquire({ cost: 500, timeoutMs: 60_000 });
console.log("waited for the next window:", performance.now() - from > 1_000);
