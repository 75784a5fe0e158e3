/** The process of one instance. It runs its callers for each request of ../instances.ts, and responds with their calls. */
import { flushCompileCache } from "node:module";
import { callInLoops } from "../closed-loop.ts";
import { SUBJECTS, type SubjectName } from "./subjects.ts";

export interface RunRequest {
  readonly callers: number;
  /** The start of the window, in Unix milliseconds. */
  readonly from: number;
  readonly windowMs: number;
}

const [name, url = ""] = process.argv.slice(2);
process.on("disconnect", () => process.kill(process.pid, "SIGKILL"));
const run = await SUBJECTS[name as SubjectName].start(url);
flushCompileCache();
let next = 0;

process.on("message", ({ callers, from, windowMs }: RunRequest) => {
  void callInLoops(callers, performance.now() + from - Date.now(), windowMs, call).then((calls) =>
    process.send?.(calls),
  );
});
process.send?.("ready");

async function call(): Promise<void> {
  const n = next++;
  const result = await run(n);
  if (result !== n) throw new Error(`task ${n} returned ${result}`);
}
