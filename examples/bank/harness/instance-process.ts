// The process of one instance. Its settings contain secrets, so they are not on the command line.
import { ready } from "../../methods/support/demo.ts";
import { runInstance, type Settings } from "../app/instance.ts";

const stop = new AbortController();
process.once("SIGTERM", () => stop.abort());
await runInstance(JSON.parse(process.env.BANK_SETTINGS ?? "") as Settings, stop.signal, ready);
process.exit();
