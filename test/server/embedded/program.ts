/**
 * A minimal application with an embedded member, which the tests run as a child process. It executes the parent's
 * instructions one at a time, and replies to each with an `Outcome`.
 */

import { existsSync } from "node:fs";
import type { Quorate } from "../../../src/api/quorate.ts";
import { start } from "../../../src/api/start.ts";
import type { Lock } from "../../../src/client/coordination/mutex.ts";
import type { EmbeddedMemberOptions } from "../../../src/embedded/options.ts";
import { QuorateError } from "../../../src/errors.ts";

export type Instruction =
  | { readonly is: "start"; readonly options: EmbeddedMemberOptions }
  | { readonly is: "put"; readonly key: string; readonly value: string }
  | { readonly is: "get"; readonly key: string }
  | { readonly is: "lease"; readonly ttlSeconds: number }
  | { readonly is: "renew"; readonly lease: bigint }
  | { readonly is: "lock"; readonly name: string }
  /** Starts a put, blocks the event loop for `ms` and until `untilFile` exists, and then waits for the put. */
  | { readonly is: "block"; readonly ms: number; readonly untilFile: string; readonly key: string }
  | { readonly is: "held" }
  | { readonly is: "close" };

export type Outcome =
  | { readonly is: "done"; readonly value: unknown }
  | { readonly is: "failed"; readonly code: string; readonly message: string };

/** Longer than the event loop is blocked, so that the session needs no renewal during that time. */
const SESSION_TTL_MS = 60_000;
const CALL_OPTIONS = { timeoutMs: 30_000 };

let client: Quorate | null = null;
let held: Lock | null = null;

async function execute(instruction: Instruction): Promise<unknown> {
  if (instruction.is === "start") {
    client = await start({ ...instruction.options, sessionTtlMs: SESSION_TTL_MS });
    return null;
  }
  if (client === null) throw new Error(`received ${instruction.is} before start`);
  const { kv, store } = client;
  switch (instruction.is) {
    case "put":
      return (await kv.put(instruction.key, instruction.value, CALL_OPTIONS)).revision;
    case "get":
      return (await kv.get(instruction.key, CALL_OPTIONS))?.value ?? null;
    case "lease":
      return (await store.grantLease(instruction.ttlSeconds, 0n, CALL_OPTIONS)).id;
    case "renew":
      return (await store.keepLeaseAlive(instruction.lease, CALL_OPTIONS)).ttlSeconds;
    case "lock":
      held = await client.lock(instruction.name).acquire(CALL_OPTIONS);
      return held.fence;
    case "block": {
      const put = kv.put(instruction.key, "begun before", { timeoutMs: instruction.ms / 2 });
      // Let the request be sent, then block the event loop for longer than the request's timeout.
      await new Promise((resolve) => setImmediate(resolve));
      const cell = new Int32Array(new SharedArrayBuffer(4));
      Atomics.wait(cell, 0, 0, instruction.ms);
      while (!existsSync(instruction.untilFile)) Atomics.wait(cell, 0, 0, 50);
      return (await put).revision;
    }
    case "held":
      return held?.signal.aborted === false;
    case "close":
      await client.close();
      // The IPC channel is the last open handle, so the process exits once it is closed.
      setImmediate(() => process.disconnect());
      return null;
  }
}

let last: Promise<unknown> = Promise.resolve();

process.on("message", (instruction: Instruction) => {
  last = last
    .then(() => execute(instruction))
    .then(
      (value): Outcome => ({ is: "done", value }),
      (error: unknown): Outcome => {
        const message = error instanceof Error ? error.message : String(error);
        return { is: "failed", code: error instanceof QuorateError ? error.code : "", message };
      },
    )
    .then((outcome) => process.send?.(outcome));
});
