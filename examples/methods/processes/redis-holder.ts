// Acquires a lock on Redis, and never releases it.
import { connect } from "quorate/redis";
import { ready } from "../support/demo.ts";

const [url = "", name = "", label = ""] = process.argv.slice(2);
const q = await connect(url);
await q.lock(name, { label }).acquire({ timeoutMs: 30_000, detached: true });
ready();
