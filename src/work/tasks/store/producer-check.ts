/**
 * Warns a producer about the options that it passes, but none of the type's workers has.
 *
 * The type's record arrives with the read before the first submission. Only if it differs does the client read the
 * workers' registrations, since during a deploy some workers may agree. A difference that a deploy could be about to end
 * is reported only if a second look confirms it.
 */

import { outsideTrace } from "../../../shared/tracing/context.ts";
import type { AnyTaskOptions } from "./options/options.ts";
import {
  decodeSettings,
  differingOptions,
  givenSettings,
  type Settings,
  settingText,
} from "./options/type-settings.ts";
import type { TaskTypeContext } from "./type-context.ts";
import type { ProducerCheckState } from "./type-state.ts";
import { readWorkerSettings, warnDifference } from "./worker-settings.ts";

const CALL = { timeoutMs: 2_000 };
const CONFIRM_AFTER_MS = 120_000;
/** A long-lived producer checks again when it has passed both. */
const REPEAT = { afterMs: 600_000, afterCalls: 10 };

const PRODUCER_REMEDY = "each client applies its own to what it submits: use the same value everywhere";
const REMEDIES: Readonly<Record<string, string>> = {
  attempts: "the workers' value applies: set it there, or pass attempts to submit()",
  maxLength: PRODUCER_REMEDY,
  "perKey.maxLength": PRODUCER_REMEDY,
};

export class ProducerCheck {
  /** Shared by the handles with these options. */
  readonly state: ProducerCheckState;
  readonly #typeContext: TaskTypeContext;
  readonly #given: Settings;

  constructor(typeContext: TaskTypeContext, given: Settings) {
    this.#typeContext = typeContext;
    this.state = typeContext.state.producerChecks.get(JSON.stringify(given), () => ({
      hasWorker: false,
      checkedAt: null,
      calls: 0,
    }));
    this.#given = { maxLength: null, "perKey.maxLength": null, ...given };
    typeContext.settings.needsRecord = true;
  }

  /** Returns a promise only for a check that may warn at once, which a short script must not outrun. Never rejects. */
  afterSubmit(): Promise<void> | undefined {
    if (this.state.hasWorker) return undefined;
    const { store, settings } = this.#typeContext;
    const last = this.state.checkedAt;
    this.state.calls += 1;
    if (last !== null && (this.state.calls < REPEAT.afterCalls || store.clock.now() - last < REPEAT.afterMs))
      return undefined;
    this.state.checkedAt = store.clock.now();
    this.state.calls = 0;
    // A client with a handler may be about to start the first worker of a deploy.
    if (last === null && settings.role !== "producer") return this.#confirmLater();
    if (last !== null) return void this.#check("repeat");
    if (!settings.hasReadRecord) return this.#check("first");
    const stored = decodeSettings(settings.record?.value);
    if (stored === null) return this.#confirmLater();
    return this.#differences([stored]).length === 0 ? undefined : this.#check("first");
  }

  async #check(occasion: "first" | "repeat" | "confirm"): Promise<void> {
    if (this.state.hasWorker) return;
    // The check is optional, and submissions report an outage.
    const workers = await outsideTrace(() => readWorkerSettings(this.#typeContext, CALL)).catch(() => null);
    const stored = decodeSettings(this.#typeContext.settings.record?.value);
    if (!workers?.length && occasion === "first") return this.#confirmLater();
    if (workers === null) return;
    const all = workers.length === 0 ? [stored] : workers.map(({ settings }) => settings);
    // A worker whose settings are unknown may agree.
    if (!all.every((each) => each !== null)) return;
    const options = this.#differences(all);
    if (options.length > 0 && occasion === "repeat") return this.#confirmLater();
    for (const option of options) {
      const theirs = [...new Set(all.map((each) => settingText(option, each[option])))].sort().join(" or ");
      const values = `${settingText(option, this.#given[option])} in this client, but ${theirs} in its workers`;
      const remedy = REMEDIES[option] ?? "the workers' value applies: set it there, or remove it here";
      warnDifference(this.#typeContext, option, values, `; ${remedy}`);
    }
  }

  #confirmLater(): undefined {
    this.#typeContext.store.clock.after(CONFIRM_AFTER_MS, () => void this.#check("confirm"));
  }

  /** Producers apply `maxLength`, so workers need not set it. */
  #differences(workers: readonly Settings[]): string[] {
    return workers
      .map((each) =>
        differingOptions(this.#given, each).filter((option) => !option.endsWith("maxLength") || each[option] !== null),
      )
      .reduce((common, options) => common.filter((option) => options.includes(option)));
  }
}

/** Returns null if the options have no settings to compare. */
export function producerCheckOf(typeContext: TaskTypeContext, options: AnyTaskOptions): ProducerCheck | null {
  if (Object.keys(options).length === 0) return null;
  // A single attempt is stored with each task.
  const { attempts, ...others } = options;
  const given = givenSettings(attempts === 1 ? others : options);
  return Object.keys(given).length === 0 ? null : new ProducerCheck(typeContext, given);
}
