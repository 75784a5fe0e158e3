/** A task type's stored settings and the workers that differ from them, for the dashboard and the CLI. */

import type { CallOptions } from "../../../../client/connection/store.ts";
import type { WorkerInfo } from "../../../handlers/worker-registry.ts";
import { decodeSettings, differingOptions, type Settings } from "../../store/options/type-settings.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import { readWorkerSettings } from "../../store/worker-settings.ts";

export interface DifferingWorker extends Pick<WorkerInfo, "session" | "host" | "pid"> {
  /** The worker's own values of the options that differ. Null if it is of a release whose settings are unknown. */
  readonly settings: Settings | null;
}

export interface SettingsView {
  readonly settings: Settings | null;
  /** Why there are no settings. */
  readonly problem: string | null;
  readonly workerCount: number;
  readonly differingWorkers: readonly DifferingWorker[];
}

export async function viewSettings(typeContext: TaskTypeContext, call: CallOptions): Promise<SettingsView> {
  const workers = await readWorkerSettings(typeContext, call);
  const stored = decodeSettings(typeContext.settings.record?.value);
  const differingWorkers = workers.flatMap(({ session, host, pid, settings }): DifferingWorker[] => {
    if (settings === null) return [{ session, host, pid, settings }];
    const own = differingOptions(settings, stored ?? settings).map((option) => [option, settings[option]]);
    return own.length === 0 ? [] : [{ session, host, pid, settings: Object.fromEntries(own) }];
  });
  const problem = stored === null ? problemOf(typeContext) : null;
  return { settings: stored, problem, workerCount: workers.length, differingWorkers };
}

function problemOf({ type, settings }: TaskTypeContext): string {
  const subject = `the settings of task type ${JSON.stringify(type)}`;
  if (!settings.hasReadRecord) return `this user may not read ${subject}: grant it the type's whole prefix`;
  return settings.record === undefined
    ? `no worker has stored ${subject}: check the name, or start a worker`
    : `${subject} are damaged or of a later release: restart a worker, or upgrade quorate here`;
}
