/** Reads the settings of a task type's running workers from the worker registry. */

import type { CallOptions } from "../../../client/connection/store.ts";
import { getPrefixOp } from "../../../client/kv/multi-read.ts";
import { logOf } from "../../../shared/arguments/warning.ts";
import type { KeyValue } from "../../../shared/wire/kv.ts";
import { decodeRegistration, type WorkerInfo } from "../../handlers/worker-registry.ts";
import { decodeSettings, type Settings } from "./options/type-settings.ts";
import type { TaskTypeContext } from "./type-context.ts";

export interface WorkerSettings extends Pick<WorkerInfo, "session" | "host" | "pid"> {
  /** Absent if the registration is unreadable. */
  readonly encoded: string | undefined;
  /** Null if they are unknown. */
  readonly settings: Settings | null;
}

export function workerSettingsOf(registration: KeyValue): WorkerSettings {
  const { host = null, pid = null, settings: encoded } = decodeRegistration(registration);
  return { session: registration.lease.toString(16), host, pid, encoded, settings: decodeSettings(encoded) };
}

/** The same request reads the type's record into `settings`. */
export async function readWorkerSettings(
  { settings, layout }: TaskTypeContext,
  call: CallOptions,
): Promise<WorkerSettings[]> {
  return (await settings.readWithRecord(getPrefixOp(layout.registrations), call)).kvs.map(workerSettingsOf);
}

export function describeWorker({ session, host, pid }: WorkerSettings): string {
  return host && pid ? `process ${pid} on ${JSON.stringify(host)}` : `session ${session}`;
}

/**
 * Warns once for each type, option and pair of values.
 * @param values completes "<option> is ..."
 * @param details follows that, and may vary
 */
export function warnDifference(
  { store, type }: TaskTypeContext,
  option: string,
  values: string,
  details: string,
): void {
  const subject = `task ${JSON.stringify(type)}: ${option} is ${values}`;
  logOf(store.clock).warnOnce(subject + details, "QUORATE_SETTINGS_DIFFER", subject, { taskType: type, option });
}
