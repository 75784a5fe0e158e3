/**
 * Reports workers of version 0.1, which misread tasks that use codecs, steps, or a delay with dependencies, and
 * workers that ignore the per-key features that the type uses.
 */

import { logOf } from "../../../../shared/arguments/warning.ts";
import { readNamed } from "../../../kv/multi-read.ts";
import { prefixRange } from "../../../kv/requests.ts";
import { type RangeReader, scanAndWatch } from "../../../kv/scan-and-watch.ts";
import { registryReads, warnIfIgnored } from "../limits/outdated-workers.ts";
import { CheckLoop } from "../store/check-loop.ts";
import type { TaskWorkerParts } from "./worker-parts.ts";

/** Checks each worker of the type when it registers, until `signal` is aborted. */
export async function reportOldWorkers(
  { typeContext, perKey, overrides }: TaskWorkerParts,
  signal: AbortSignal,
): Promise<void> {
  const { store, layout, type } = typeContext;
  const loop = new CheckLoop(typeContext, "check the versions of the other workers", async (_, ctx) => {
    const registry = await readNamed(store, registryReads(layout), ctx);
    if (!overrides.isEmpty) warnIfIgnored(typeContext, registry, "setLimits()");
    if (perKey.fair === true) warnIfIgnored(typeContext, registry, "perKey.fair");
    const { consumers, registrations } = registry;
    const registered = new Set(registrations.kvs.map(({ lease }) => lease));
    const old = consumers.kvs.find(({ lease }) => !registered.has(lease));
    if (old === undefined) return false;
    const subject = `task ${JSON.stringify(type)} has a worker of version 0.1`;
    const message = `${subject} (session ${old.lease.toString(16)}), which can run tasks wrongly; upgrade or stop it`;
    logOf(typeContext.store.clock).warnOnce(message, "QUORATE_OLD_WORKER", subject);
    return false;
  });
  overrides.onFirst = () => loop.notify("");
  const onEvent: RangeReader["onEvent"] = (event) => {
    if (event.type === "put") loop.notify("");
  };
  try {
    await scanAndWatch(store, prefixRange(layout.consumers), { onReset: () => undefined, onEvent }, signal);
  } finally {
    loop.close();
  }
}
