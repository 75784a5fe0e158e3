/**
 * Operator actions on sagas: listing them and repairing stuck ones. Each repair adds an audit entry to the saga's
 * record.
 */

import { MAX_RESULT_BYTES } from "../../client/codec/partial-result.ts";
import { serializeArgument } from "../../client/codec/serialize.ts";
import type { CallOptions } from "../../client/connection/store.ts";
import type { Caller } from "../../client/context/caller.ts";
import { plain } from "../../client/kv/codec.ts";
import { entries } from "../../client/kv/pages.ts";
import { comparison, deleteOp, prefixRange, putOp } from "../../client/kv/requests.ts";
import type { WriteResult } from "../../client/session/txn-batcher.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { checkOptions, invalidArgument, required, type Spec } from "../../shared/arguments/check.ts";
import { registryOf } from "../../shared/arguments/classes.ts";
import * as is from "../../shared/arguments/rules.ts";
import { byteString, byteStringOfText } from "../../shared/wire/byte-string.ts";
import type { KeyValue, RequestOp } from "../../shared/wire/kv.ts";
import type { SessionWriter } from "../ownership.ts";
import { RunningDefinitions } from "./definitions.ts";
import { sagaUnmatched } from "./errors.ts";
import { printableStatus, type ReportedSaga, type SagaStatus, statusOf } from "./handle.ts";
import { stepsToRun, stepsToUndo } from "./mismatch.ts";
import { expireChunks } from "./output-chunks.ts";
import { SagaOutputs, storedOutput } from "./outputs.ts";
import {
  decodeRecord,
  encodeRecord,
  hasChunks,
  resumed,
  type SagaAudit,
  type SagaKeys,
  type SagaRecord,
  type SagaState,
  type StoredOutput,
  withEvent,
} from "./record.ts";
import { type LiveSagas, PAGE_SIZE, readLiveSagas, stuckRecordsAnd } from "./unfinished.ts";
import { type InspectedSaga, isUndoing, UnmatchedSagas } from "./unmatched.ts";

/** Options of `SagaOperations.list`. */
export interface SagaFilter extends CallOptions {
  /** Restricts the list to sagas in these states. By default, all sagas are listed. */
  readonly states?: readonly SagaState[];
}

const FILTER: Spec<SagaFilter> = {
  ...is.CALL,
  states: is.arrayOf(is.oneOf("running", "compensating", "stuck", "done", "compensated")),
};

/** The author of an operator action and the reason for it, recorded in the saga's audit log. */
export interface SagaAuditInfo extends CallOptions {
  readonly by: string;
  readonly reason: string;
}

const AUDIT: Spec<SagaAuditInfo> = { ...is.CALL, by: required(is.nonEmptyText), reason: required(is.nonEmptyText) };

/** The output of `skip` stays in a record of up to this size. */
const MAX_REPAIRED_BYTES = 1_300_000;

/** Lists sagas of one type and repairs stuck ones. */
export class SagaOperations<Outputs> {
  readonly #writer: SessionWriter;
  readonly #keys: SagaKeys;
  readonly #sagas: UnmatchedSagas;

  /** @internal Created by `SagaType`. */
  constructor(writer: SessionWriter, keys: SagaKeys) {
    this.#writer = writer;
    this.#keys = keys;
    this.#sagas = new UnmatchedSagas(writer.store, keys);
  }

  /** Yields the retained sagas that match the filter, in ID order. */
  async *list(given: SagaFilter = {}): AsyncGenerator<SagaStatus<Outputs>, void, undefined> {
    const { states, ...options } = checkOptions("operations.list", given, FILTER);
    for await (const [id, saga] of this.#find(states, options)) {
      yield statusOf(id, saga, await this.#outputsOf(id).loadFor(saga.record, options));
    }
  }

  /** @internal Like `list`, but reads no chunks, and each status can be converted to JSON. */
  async *listPrintable(states?: readonly SagaState[]): AsyncGenerator<SagaStatus<Outputs>, void, undefined> {
    for await (const [id, saga] of this.#find(states, {})) yield printableStatus(id, saga, this.#outputsOf(id));
  }

  #outputsOf(id: string): SagaOutputs {
    return new SagaOutputs(this.#writer.store, this.#keys.of(id));
  }

  async *#find(states: SagaFilter["states"], options: CallOptions): AsyncGenerator<readonly [string, ReportedSaga]> {
    const { store } = this.#writer;
    const live = await readLiveSagas(store, this.#keys, options);
    const definitions = new RunningDefinitions(store, this.#keys, options);
    for await (const { key, value } of this.#candidates(states, live, options)) {
      const record = decodeRecord(key, value);
      const id = this.#keys.idOf(key);
      const saga = { record, owned: live.owned.has(id), unmatched: null };
      const checked = (await this.#sagas.check(id, saga, definitions, options)) ?? saga;
      const state = checked.unmatched === null ? checked.record.state : "stuck";
      if (states === undefined || states.includes(state)) yield [id, checked];
    }
  }

  /** Yields the records that may be in one of the states. */
  async *#candidates(
    states: SagaFilter["states"],
    { owned, unowned }: LiveSagas,
    options: CallOptions,
  ): AsyncGenerator<Pick<KeyValue, "key" | "value">> {
    const { store } = this.#writer;
    if (states?.every((state) => state !== "done" && state !== "compensated")) {
      // A saga without an owner counts as stuck if no definition matches it.
      const ids = states.every((state) => state === "stuck") ? unowned : [...unowned, ...owned];
      return yield* stuckRecordsAnd(store, this.#keys, ids, options);
    }
    const range = prefixRange(this.#keys.records);
    for await (const entry of entries(
      store,
      range,
      { prefix: "", codec: plain },
      { ...options, pageSize: PAGE_SIZE },
    )) {
      yield { key: byteString(entry.keyBytes), value: byteString(entry.bytes()) };
    }
  }

  /**
   * Retries the failed steps or compensations of a stuck saga, with their attempts reset. Fix the cause first.
   * @throws QuorateError `SAGA_UNKNOWN`, `NOT_STUCK`; `SAGA_STUCK` if no running definition matches the saga
   */
  async retry(id: string, audit: SagaAuditInfo): Promise<void> {
    audit = checkOptions("operations.retry", audit, AUDIT);
    return await this.#repair(id, audit, ({ record, unmatched }) => {
      if (unmatched !== null) throw sagaUnmatched(id, unmatched);
      const failed = Object.entries(record.steps).filter(([, step]) => hasFailed(record, step));
      const steps = failed.map(([name, { undo: _u, undoAttempts: _a, ...step }]) => [
        name,
        record.undoing ? step : { ...step, run: "begun", attempts: 0 },
      ]);
      return {
        record: { ...record, steps: { ...record.steps, ...Object.fromEntries(steps) } },
        audit: { did: "retry" },
      };
    });
  }

  /**
   * Resumes a stuck saga as if the failed step or compensation had succeeded. Use it after doing that work manually.
   * If no running definition matches the saga, its `reason` lists the steps to skip, and skipping the last one ends it.
   * @param options audit information and, for a step after the pivot, the `output` that later steps receive
   * @throws QuorateError `SAGA_UNKNOWN`, `NOT_STUCK`, `INVALID_ARGUMENT` if that step did not fail or `output` is too large
   */
  async skip(id: string, step: string, options: SagaAuditInfo & { readonly output?: unknown }): Promise<void> {
    is.text(step, "operations.skip", "step");
    const { output: given = null, ...audit } = checkOptions("operations.skip", options, {
      ...AUDIT,
      output: is.anything,
    });
    const { json, types } = serializeArgument(
      given,
      "operations.skip",
      "output",
      MAX_RESULT_BYTES,
      registryOf(this.#writer.store),
    );
    const output = storedOutput({ value: JSON.parse(json), types: types.length > 0 ? types : undefined });
    return await this.#repair(id, audit, (saga) => {
      const { record, unmatched } = saga;
      if (unmatched !== null) return { record: skipUnmatched(id, saga, step, output), audit: { did: "skip", step } };
      const found = record.steps[step];
      if (found === undefined || !hasFailed(record, found)) {
        const failed = Object.keys(record.steps).filter((name) => hasFailed(record, record.steps[name]));
        throw invalidArgument(
          `the saga ${id} is not stuck at step ${JSON.stringify(step)}: specify ${failed.join(" or ")}`,
        );
      }
      const done = record.undoing
        ? { ...found, undo: "skipped" as const }
        : { ...found, run: "done" as const, ...output };
      return {
        record: { ...record, steps: { ...record.steps, [step]: done } },
        audit: { did: "skip", step },
      };
    });
  }

  async #repair(
    id: string,
    { by, reason, ...options }: SagaAuditInfo,
    change: (saga: InspectedSaga) => { record: SagaRecord; audit: Pick<SagaAudit, "did" | "step"> },
  ): Promise<void> {
    const { store } = this.#writer;
    const keySet = this.#keys.of(id);
    for (;;) {
      const saga = await this.#sagas.inspect(id, options);
      if (saga.record.state !== "stuck" && saga.unmatched === null) throw notStuck(id, saga.record.state);
      const { record: changed, audit } = change(saga);
      const hasOutput = audit.step !== undefined && !isUndoing(saga);
      const record = hasOutput ? await this.#storeOutput(id, saga, changed, audit.step, options) : changed;
      if (record === null) continue;
      const at = store.clock.wallClock();
      const note = `${by}: ${reason}`;
      const eventType = audit.did === "retry" ? ("retried" as const) : ("skipped" as const);
      const repaired: SagaRecord = withEvent(
        { ...resumed(record), audit: [...record.audit, { at, by, reason, ...audit }] },
        { at, what: eventType, note, ...(audit.step === undefined ? {} : { step: audit.step }) },
      );
      const unchanged = comparison(keySet.record, { modRevision: saga.modRevision });
      // Write the `forward` key instead of `active`, because a repaired saga cannot be cancelled, whether it runs or
      // compensates.
      const success = [
        putOp(keySet.record, encodeRecord(repaired)),
        putOp(keySet.forward, repaired.shape),
        deleteOp(keySet.stuck),
      ];
      // The cancellation lets a definition with other steps continue the compensation, if none matches.
      if (record.undoing) success.push(putOp(keySet.cancel, byteStringOfText(repaired.reason ?? "")));
      const repair =
        saga.unmatched === null
          ? { compare: [unchanged], success }
          : await this.#sagas.update(id, saga, repaired, options);
      const { succeeded } = await this.#writer.orUnknown(
        `the saga ${id}`,
        (caller) => this.#writer.write(repair, caller),
        options,
      );
      if (!succeeded) continue;
      // The repair may have ended the saga. If this fails, the next process that defines the type repeats it.
      if (saga.unmatched !== null && hasChunks(repaired)) {
        await this.#writer
          .orUnknown(`the saga ${id}`, () => expireChunks(this.#writer, keySet), options)
          .catch(() => undefined);
      }
      return;
    }
  }

  /** Moves the output of a skipped step to chunks, if necessary. Returns null if the stored record has changed. */
  async #storeOutput(
    id: string,
    { modRevision }: InspectedSaga,
    record: SagaRecord,
    step: string,
    options: CallOptions,
  ): Promise<SagaRecord | null> {
    const compare = [comparison(this.#keys.of(id).record, { modRevision })];
    let isUnchanged = true;
    const write = async (success: readonly RequestOp[]): Promise<void> => {
      if (!isUnchanged) return;
      const send = (caller: Caller): Promise<WriteResult> => this.#writer.write({ compare, success }, caller);
      isUnchanged = (await this.#writer.orUnknown(`the saga ${id}`, send, options)).succeeded;
    };
    const stored = await this.#outputsOf(id).store(record, step, write, MAX_REPAIRED_BYTES);
    if (stored.notStored !== undefined) {
      throw invalidArgument(
        `operations.skip: output ${stored.notStored.problem}; store it separately and pass a reference`,
      );
    }
    const found = record.steps[step];
    if (!isUnchanged || found === undefined) return null;
    return { ...record, steps: { ...record.steps, [step]: { ...found, types: undefined, ...stored } } };
  }
}

/** Records that an operator has performed or compensated a step of a saga that no running definition matches. */
function skipUnmatched(id: string, saga: InspectedSaga, name: string, output: StoredOutput): SagaRecord {
  const { record } = saga;
  if (saga.isCancellable && !isUndoing(saga)) {
    throw invalidArgument(`the saga ${id} has not been cancelled, so it has no step to skip: cancel() it first`);
  }
  const remaining = isUndoing(saga) ? stepsToUndo(record) : stepsToRun(record);
  if (!remaining.includes(name)) {
    throw invalidArgument(
      `the saga ${id} is not stuck at step ${JSON.stringify(name)}: specify ${remaining.join(" or ")}`,
    );
  }
  const step = record.steps[name] ?? { run: "done", attempts: 0 };
  const skipped = isUndoing(saga)
    ? { ...step, undo: "skipped" as const }
    : { ...step, run: "done" as const, ...output };
  return { ...record, steps: { ...record.steps, [name]: skipped } };
}

function hasFailed({ undoing }: SagaRecord, step: SagaRecord["steps"][string] | undefined): boolean {
  if (step === undefined) return false;
  return undoing ? step.undo === "failed" : step.run === "failed" || step.run === "refused";
}

function notStuck(id: string, state: SagaState): QuorateError {
  return new QuorateError(
    "NOT_STUCK",
    GrpcStatus.failedPrecondition,
    `the saga ${id} is ${state}, not stuck: retry() and skip() apply only to stuck sagas`,
  );
}
