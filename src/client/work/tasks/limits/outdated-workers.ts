/** Finds the workers that ignore a feature. Those before version 0.4 register no format, and those before 0.5 no settings. */

import { logOf } from "../../../../shared/arguments/warning.ts";
import type { RequestOp } from "../../../../shared/wire/kv.ts";
import { getPrefixOp, type Results } from "../../../kv/multi-read.ts";
import type { Layout } from "../../queue/store/layout.ts";
import { decodeRegistration } from "../../workers.ts";
import type { TaskTypeContext } from "../store/type-context.ts";

type Version = "0.4" | "0.5";
type RegistryReads = Readonly<Record<"consumers" | "registrations", RequestOp>>;

export function registryReads(layout: Layout): RegistryReads {
  return {
    // With values, because etcd 3.7 omits the leases from a keys-only read.
    consumers: getPrefixOp(layout.consumers),
    registrations: getPrefixOp(layout.registrations),
  };
}

/** Returns a description of each worker that is older than `version`. */
export function outdatedWorkers(
  { consumers, registrations }: Results<RegistryReads>,
  version: Version = "0.4",
): string[] {
  const byLease = new Map(registrations.kvs.map((kv) => [kv.lease, kv]));
  return consumers.kvs.flatMap(({ lease }) => {
    const { format, settings, host, pid } = decodeRegistration(byLease.get(lease));
    if ((version === "0.4" ? format : settings) !== undefined) return [];
    return host && pid ? `process ${pid} on ${JSON.stringify(host)}` : `session ${lease.toString(16)}`;
  });
}

export function warnIfIgnored(
  { store, type }: TaskTypeContext,
  registry: Results<RegistryReads>,
  feature: string,
  version: Version = "0.4",
): void {
  const [first, ...others] = outdatedWorkers(registry, version);
  if (first === undefined) return;
  const subject = `task ${JSON.stringify(type)} has a worker older than version ${version}, which ignores ${feature}`;
  const which = others.length === 0 ? first : `${first}, and ${others.length} more`;
  logOf(store.clock).warnOnce(`${subject} (${which}); upgrade or stop it`, "QUORATE_OLD_WORKER", subject);
}

/** Reports a worker of version 0.1, which misreads tasks that use codecs, steps, or a delay with dependencies. */
export function warnIfUnregistered({ store, type }: TaskTypeContext, registry: Results<RegistryReads>): void {
  const registered = new Set(registry.registrations.kvs.map(({ lease }) => lease));
  const old = registry.consumers.kvs.find(({ lease }) => !registered.has(lease));
  if (old === undefined) return;
  const subject = `task ${JSON.stringify(type)} has a worker of version 0.1`;
  const message = `${subject} (session ${old.lease.toString(16)}), which can run tasks wrongly; upgrade or stop it`;
  logOf(store.clock).warnOnce(message, "QUORATE_OLD_WORKER", subject);
}
