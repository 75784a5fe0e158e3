// The process of one instance. Its settings contain secrets, so they are not on the command line.
import { QuorateError } from "quorate";
import { ready } from "../../methods/support/demo.ts";
import { EX_TEMPFAIL } from "../../methods/support/supervised.ts";
import { runInstance, type Settings } from "../app/instance.ts";

const stop = new AbortController();
process.once("SIGTERM", () => stop.abort());
try {
  await runInstance(JSON.parse(process.env.BANK_SETTINGS ?? "") as Settings, stop.signal, ready);
} catch (error) {
  // On a busy machine, a call can time out, or the session expire, before the instance has registered.
  if (!(error instanceof QuorateError && (error.retryable || error.code === "OUTCOME_UNKNOWN"))) throw error;
  console.error(String(error));
  process.exit(EX_TEMPFAIL);
}
process.exit();
