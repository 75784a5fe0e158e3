/**
 * A child process that acquires a lock, stops itself with SIGSTOP while it changes a file under that lock, and prints
 * the outcome after SIGCONT.
 */
import { writeSync } from "node:fs";
import { directory } from "../../../src/client/files/node/directory.ts";
import { connect, type QuorateError } from "../../../src/index.ts";

const [endpoints = "", root = "", pausePoint = ""] = process.argv.slice(2);
await using q = await connect(endpoints, { timeoutMs: 60_000, sessionTtlMs: 8_000 });
const files = q.files(pausePoint, { storage: directory(root) });
const lock = await q.lock(pausePoint).acquire();

function pause(): void {
  writeSync(1, "paused\n");
  process.kill(process.pid, "SIGSTOP");
}

// A pause here comes after every client-side check, so only the cluster can reject the commit.
const txn = q.store.txn.bind(q.store);
q.store.txn = (request, options) => {
  if (
    request.success.some((op) => (op.type === "put" || op.type === "deleteRange") && op.request.key.endsWith("//f/a"))
  )
    pause();
  return txn(request, options);
};

function change(): Promise<unknown> {
  if (pausePoint === "delete") return files.delete("a", { lock });
  if (pausePoint === "rename") return files.rename("a", "b", { lock });
  return files.put("a", "stale", pausePoint === "upload" ? { lock, onProgress: pause } : { lock });
}

const outcome = await change().then(
  () => "committed",
  (error: QuorateError) => error.code,
);
writeSync(1, `${outcome}\n`);
