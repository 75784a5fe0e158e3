/**
 * A child process that acquires `NAME-<kind>` for every exclusive primitive that the backend has, and reports its
 * progress. Arguments: MODULE ADDRESS NAME close|stay|pause.
 */
import { once } from "node:events";
import { writeSync } from "node:fs";
import type { QuorateError } from "../../../../src/errors.ts";
import { type Address, type Client, connectTo } from "../fixture.ts";
import { acquire, EXCLUSIVE, type Exclusive, LIMIT } from "../steps.ts";

export type HolderReport =
  | { state: "failed"; code: string; message: string }
  | { state: "waiting" }
  | { state: "holding"; takeoverMs: number; holds: { kind: Exclusive; fence: string }[] }
  | { state: "resumed"; holds: { held: boolean; reason: string | undefined }[] };

const [module = "", address = "", name = "", action] = process.argv.slice(2);

function report(message: HolderReport): void {
  writeSync(1, `${JSON.stringify(message)}\n`);
}

async function run(q: Client): Promise<void> {
  const { primitives, takeoverMs } = q.capabilities;
  const kinds = EXCLUSIVE.filter((kind) => primitives.includes(kind));
  report({ state: "waiting" });
  // No timeout, so that only the client keeps this process alive.
  const holds = await Promise.all(
    kinds.map(async (kind) => ({ kind, hold: await acquire(q, kind, `${name}-${kind}`, {}) })),
  );
  report({ state: "holding", takeoverMs, holds: holds.map(({ kind, hold }) => ({ kind, fence: String(hold.fence) })) });

  if (action === "stay") await once(process.stdin.resume(), "end");
  if (action === "pause") {
    process.kill(process.pid, "SIGSTOP");
    // No timer or I/O callback has run since the pause.
    const states = holds.map(({ hold }) => ({
      held: hold.held,
      reason: (hold.signal.reason as QuorateError | undefined)?.code,
    }));
    report({ state: "resumed", holds: states });
    for (const { hold } of holds) await hold.release(LIMIT);
  }
  await q.close();
}

await connectTo(module, JSON.parse(address) as Address).then(run, ({ code, message }: QuorateError) => {
  report({ state: "failed", code, message });
});
