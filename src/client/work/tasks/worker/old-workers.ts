/** Reports workers of version 0.1, which misread tasks that use codecs, steps, or a delay with dependencies. */

import { logOf } from "../../../../shared/arguments/warning.ts";
import { getPrefixOp, readNamed } from "../../../kv/multi-read.ts";
import { prefixRange } from "../../../kv/requests.ts";
import { type RangeReader, scanAndWatch } from "../../../kv/scan-and-watch.ts";
import { CheckLoop } from "../store/check-loop.ts";
import type { TaskTypeContext } from "../store/type-context.ts";

/** Checks each worker of the type when it registers, until `signal` is aborted. */
export async function reportOldWorkers(typeContext: TaskTypeContext, signal: AbortSignal): Promise<void> {
  const { store, layout, type } = typeContext;
  const loop = new CheckLoop(typeContext, "check the versions of the other workers", async (_, ctx) => {
    const reads = {
      consumers: getPrefixOp(layout.consumers, { keysOnly: true }),
      registrations: getPrefixOp(layout.registrations, { keysOnly: true }),
    };
    const { consumers, registrations } = await readNamed(store, reads, ctx);
    const registered = new Set(registrations.kvs.map(({ lease }) => lease));
    const old = consumers.kvs.find(({ lease }) => !registered.has(lease));
    if (old === undefined) return false;
    const subject = `task ${JSON.stringify(type)} has a worker of version 0.1`;
    const message = `${subject} (session ${old.lease.toString(16)}), which can run tasks wrongly; upgrade or stop it`;
    logOf(typeContext.store.clock).warnOnce(message, "QUORATE_OLD_WORKER", subject);
    return false;
  });
  const onEvent: RangeReader["onEvent"] = (event) => {
    if (event.type === "put") loop.notify("");
  };
  try {
    await scanAndWatch(store, prefixRange(layout.consumers), { onReset: () => undefined, onEvent }, signal);
  } finally {
    loop.close();
  }
}
