/**
 * Keeps a task type's record equal to the settings of a running worker, and warns about workers that differ.
 *
 * A worker replaces the record only if no running worker has those settings, or it keeps tasks longer. So workers
 * that differ never take turns, a deploy or a rollback writes it once, and it has the longest retention in use.
 */

import { reasonOf } from "../../../../client/context/error-message.ts";
import { hasCode, type OperationContext } from "../../../../client/context/operation-context.ts";
import { logOf } from "../../../../shared/arguments/warning.ts";
import type { KeyValue } from "../../../../shared/wire/kv.ts";
import { decodeRegistration } from "../../../handlers/worker-registry.ts";
import { replaceSettings } from "../../format/task/replacements.ts";
import {
  decodeSettings,
  differingOptions,
  keepsLonger,
  type Settings,
  settingText,
} from "../../store/options/type-settings.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import { describeWorker, type WorkerSettings, warnDifference, workerSettingsOf } from "../../store/worker-settings.ts";

/** A deploy counts as finished when no worker has started or stopped for this long. */
export const SETTLED_MS = 120_000;
/** With autoscaling or a crash loop, that may never happen. */
const LONGEST_DEPLOY_MS = 1_800_000;

export class SettingsKeeper {
  /** Whether another worker had other settings at the last check, so that its departure matters. */
  hasDifferences = false;
  readonly #typeContext: TaskTypeContext;
  readonly #own: Settings;
  readonly #encoded: string;
  #members = "";
  #changedAt = 0;
  /** When each of the other settings in use was first seen. */
  #seenAt = new Map<string | undefined, number>();

  constructor(typeContext: TaskTypeContext, own: Settings, encoded: string) {
    this.#typeContext = typeContext;
    this.#own = own;
    this.#encoded = encoded;
  }

  /** Whether the workers were the same for so long that any difference has been reported. */
  get isSettled(): boolean {
    return this.#typeContext.store.clock.now() - this.#changedAt >= SETTLED_MS;
  }

  agreesWith(registration: KeyValue | undefined): boolean {
    return decodeRegistration(registration).settings === this.#encoded;
  }

  /** Takes the registrations that were just read with the record. Returns true if both must be read again. */
  async check(registrations: readonly KeyValue[], ctx: OperationContext): Promise<boolean> {
    const workers = registrations.map(workerSettingsOf);
    // This worker has not registered yet, or is draining.
    if (!workers.some(({ encoded }) => encoded === this.#encoded)) return false;
    const inUse = workers.map(({ settings }) => settings);
    const keepsLongest = (settings: Settings): boolean => !inUse.some((other) => keepsLonger(other, settings));
    this.#typeContext.resultLeases.followWorkers(inUse);
    this.#compare(workers, registrations.map(({ key }) => key).join());
    const { record, hasReadRecord } = this.#typeContext.settings;
    if (!hasReadRecord || !keepsLongest(this.#own)) return false;
    if (record !== undefined && workers.some(({ encoded }) => encoded === record.value)) {
      const stored = decodeSettings(record.value);
      if (stored === null || keepsLongest(stored)) return false;
    }
    return await this.#replace(record, ctx);
  }

  #compare(workers: readonly WorkerSettings[], members: string): void {
    const now = this.#typeContext.store.clock.now();
    if (members !== this.#members) [this.#members, this.#changedAt] = [members, now];
    const others = workers.filter(({ encoded }) => encoded !== undefined && encoded !== this.#encoded);
    this.hasDifferences = others.length > 0;
    this.#seenAt = new Map(others.map(({ encoded }) => [encoded, this.#seenAt.get(encoded) ?? now]));
    for (const other of others) {
      const lastedMs = now - (this.#seenAt.get(other.encoded) ?? now);
      if (other.settings === null || (!this.isSettled && lastedMs < LONGEST_DEPLOY_MS)) continue;
      for (const option of differingOptions(this.#own, other.settings)) {
        // Its default depends on `keepMs`, whose difference is reported.
        if (option === "keepMsByState.failed" && this.#own["keepMs"] !== other.settings["keepMs"]) continue;
        const values = `${settingText(option, this.#own[option])} in this worker, but ${settingText(option, other.settings[option])} in another`;
        const details = ` (${describeWorker(other)}); finish the deploy, or give all workers the same options`;
        warnDifference(this.#typeContext, option, values, details);
      }
    }
  }

  async #replace(record: KeyValue | undefined, ctx: OperationContext): Promise<boolean> {
    const { store, layout, type } = this.#typeContext;
    try {
      await store.txn(replaceSettings(layout.settings, record, this.#encoded), ctx.callOptions());
      return true;
    } catch (error) {
      if (!hasCode(error, "PERMISSION_DENIED")) throw error;
      const subject = `task ${JSON.stringify(type)}: its worker cannot store its settings, so other clients do not know its keepMs`;
      const message = `${subject}: ${reasonOf(error)}; grant it the type's whole prefix`;
      logOf(store.clock).warnOnce(message, "QUORATE_SETTINGS_RECORD", subject, { taskType: type });
      return false;
    }
  }
}
