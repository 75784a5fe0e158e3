/**
 * The `publish` and `append` calls of one run. A step's call writes directly, and the handler's is a step of its own.
 *
 * Such steps are matched by their order. In an unmarked task (`../../legacy/unmarked-run.ts`), one with a checksum may be a step's call
 * that was taken for the handler's. A replay passes over it unless the value matches, or it would skip a later value.
 */

import type { StepScope } from "../../../../client/context/guesses/step-scope.ts";
import { stepAbandoned } from "../../format/errors.ts";
import { OUTPUTS } from "../../format/steps/output-format.ts";
import { type Step, stepName } from "../../format/steps/step-format.ts";
import type { StepCalls, StepHost } from "../run-parts.ts";
import type { Scheduler } from "../scheduler.ts";
import { type OutputKind, Outputs, type PreparedOutput } from "./outputs.ts";
import type { Refusals } from "./refusals.ts";
import type { StepFunctions } from "./step-functions.ts";

export interface OutputCallsParts extends Pick<StepCalls, "parts" | "call" | "finish" | "onError"> {
  readonly host: Pick<StepHost, "heartbeat">;
  readonly scheduler: Pick<Scheduler, "track" | "perform" | "admit">;
  readonly functions: Pick<StepFunctions, "isAnyRunning">;
  readonly refusals: Pick<Refusals, "admitsWrite">;
  readonly isClosed: () => boolean;
}

export class OutputCalls {
  readonly #runner: OutputCallsParts;
  readonly #outputs: Outputs;
  /** The latest position among the results that the handler has got. */
  #position = 0;
  #followsFailure = false;

  constructor(runner: OutputCallsParts) {
    this.#runner = runner;
    this.#outputs = new Outputs(runner.parts);
  }

  onResult({ finished = 0, state }: Step): void {
    this.#followsFailure ||= state === "failed";
    this.#position = Math.max(this.#position, finished);
  }

  /** Implements the methods of a step's context. Without a scope, the entry has no source. */
  fromStep(scope: StepScope | undefined, kind: OutputKind, name: string, value: unknown): Promise<void> {
    const writing = this.#write(scope, kind, name, value);
    this.#runner.scheduler.track(writing);
    return writing;
  }

  /** Implements the methods of the task's context. */
  fromTask(kind: OutputKind, name: string, value: unknown): Promise<unknown> {
    if (this.#runner.refusals.admitsWrite(kind, name)) return this.#asStep(kind, name, value);
    // The run has ended, so this writes nothing.
    return this.fromStep(undefined, kind, name, value);
  }

  #asStep(kind: OutputKind, name: string, value: unknown): Promise<unknown> {
    const runner = this.#runner;
    const { cipher } = runner.parts.typeContext.codec;
    let prepared: PreparedOutput | undefined;
    const prepare = (): PreparedOutput => (prepared ??= this.#outputs.prepare(kind, name, value));
    const differs = (stored: number | string): boolean =>
      (typeof stored === "string" ? Number(cipher.decrypt(stored, "a checksum")) : stored) !== prepare().checksum();
    return runner.call(
      "step",
      name,
      {
        check: prepare,
        onStored: (step) => {
          if (kind === "publish" && runner.parts.log.data.has(OUTPUTS.retracted(name)))
            runner.scheduler.perform(this.#restore(step, name, prepare));
        },
        isOtherCall: ({ checksum, started, digest, isDetached }) => {
          // The call of a `catch` block that a retried task no longer enters.
          if (isDetached === true && digest !== undefined && differs(digest)) return true;
          // Otherwise the handler is where it was when the stored call was made.
          if (checksum === undefined || (started > this.#position && !runner.functions.isAnyRunning)) return false;
          return differs(checksum);
        },
        start: async (step, call) => {
          await this.#outputs.checkKeys(kind, name);
          // A plain checksum would confirm a guess of the value.
          const store = (checksum: number): number | string => cipher.writer?.encrypt(String(checksum)) ?? checksum;
          const marked = { ...step, digest: this.#followsFailure ? store(prepare().checksum()) : undefined };
          await runner.scheduler.admit(() =>
            runner.finish(marked, call, { fields: { state: "done" }, consumed: [], writes: prepare().writes(null) }),
          );
        },
      },
      kind,
    );
  }

  /** Repeats the last `publish` that a rewind has kept, unless the name has a newer value. */
  async #restore(step: Step, name: string, prepare: () => PreparedOutput): Promise<void> {
    const { log } = this.#runner.parts;
    if (log.loaded.findLast((each) => each.name === step.name && each.state === "done") !== step) return;
    const writes = new Map(log.data.has(OUTPUTS.published(name)) ? [] : prepare().writes(null));
    await log.put(writes.set(OUTPUTS.retracted(name), null));
  }

  /** An error ends the attempt, because the step's function need not await this. */
  async #write(scope: StepScope | undefined, kind: OutputKind, name: string, value: unknown): Promise<void> {
    const runner = this.#runner;
    const { log, delivery } = runner.parts;
    const isOver = (): boolean => scope?.state === "failed" || scope?.state === "timedOut" || runner.isClosed();
    try {
      const prepared = this.#outputs.prepare(kind, stepName(name, `task.${kind}`, "name"), value);
      const checking = this.#outputs.checkKeys(kind, name);
      if (checking !== undefined) await checking;
      if (isOver()) throw stepAbandoned(delivery.value.id);
      runner.host.heartbeat();
      await log.put(prepared.writes(scope?.source ?? null));
    } catch (error) {
      if (!isOver()) runner.onError(error);
      throw error;
    }
  }
}
