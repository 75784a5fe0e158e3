// Runs ../mutex.ts, in which a lock holder pauses for longer than its TTL, on a store of its own.
import { startStore } from "./support/cluster.ts";
import { Demo } from "./support/demo.ts";

await using demo = new Demo();
process.env.QUORATE_ENDPOINTS = (await startStore(demo)).url;
await import("../mutex.ts");
