/**
 * A child process that acquires and releases locks until it is killed or its stdin closes, and reports each hold.
 * Arguments: MODULE ADDRESS NAME...
 */
import { randomInt } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import type { QuorateError } from "../../../../src/errors.ts";
import { type Address, connectTo } from "../fixture.ts";
import { type HoldRecord, monotonicMicros } from "../history.ts";
import { LIMIT } from "../steps.ts";

const [module = "", address = "", ...names] = process.argv.slice(2);
process.stdin.resume().on("end", () => process.exit());
const q = await connectTo(module, JSON.parse(address) as Address);

async function contendFor(name: string): Promise<never> {
  for (;;) {
    const hold = await q.lock(name).acquire();
    const from = monotonicMicros();
    await delay(randomInt(5, 25));
    // Read the clock first: if the lock is still held afterwards, it was held at that time.
    const to = monotonicMicros();
    if (hold.held) console.log(JSON.stringify({ name, fence: String(hold.fence), from, to } satisfies HoldRecord));
    await hold.release(LIMIT).catch((error: QuorateError) => {
      if (!error.retryable) throw error;
    });
    // Lets the other processes acquire the lock on a backend that is not fair.
    await delay(randomInt(50));
  }
}

await Promise.all(names.map(contendFor));
