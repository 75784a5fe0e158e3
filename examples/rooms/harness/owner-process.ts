// The process of one owner.
import { connect } from "quorate";
import { ready } from "../../methods/support/demo.ts";
import { runOwner } from "../app/owner.ts";

const [name = "", ...cluster] = process.argv.slice(2);
const stop = new AbortController();
process.once("SIGTERM", () => stop.abort());
const q = await connect(cluster, { connectTimeoutMs: 60_000 });
await runOwner(q, name, stop.signal, ready);
await q.close();
process.exit();
