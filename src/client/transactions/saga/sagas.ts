/**
 * Sagas: sequences of steps with compensations, for services that cannot prepare a transaction. Eventually either every
 * step completes, or every step that may have taken effect is compensated.
 *
 *     start ──▶ running ──▶ done
 *                  └──▶ compensating ──▶ compensated
 *                              └──▶ stuck ──(operator: retry, skip)──▶ …
 *
 * Guarantees:
 * - A saga whose start was acknowledged finishes or is reported as stuck, provided that a process that defines its type
 *   is running.
 * - The start of each step is durable in the store before the step is called, and its result before the next step is
 *   called. If the owner crashes, another process resumes from that point.
 * - A saga has one owner at a time. A former owner's writes are rejected, its steps' signals are aborted, and each new
 *   owner has a higher fencing token.
 *
 * Not guaranteed:
 * - Isolation. Other clients see the effects of steps before the saga finishes, even if they are later compensated.
 * - Exactly-once execution. Each step has a stable idempotency key, with which the service can deduplicate calls
 *   (`../tcc/barrier.ts`).
 * - Agreement between clocks. A saga's timeout is measured on its current owner's clock.
 *
 * Files:
 *
 *     plan.ts, transitions.ts, record.ts    the plan, the pure state machine and the stored record
 *     saga-runner.ts, run.ts, attempt.ts    claiming sagas, executing one saga and calling one step
 *     handle.ts, operations.ts              access from other processes, and operator actions
 */

import { checkOptions, invalidArgument, olderNameOf, type Spec } from "../../../shared/arguments/check.ts";
import { stringifyExact } from "../../../shared/arguments/json.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { period, timerDuration } from "../../../shared/arguments/times.ts";
import { byteStringOfText } from "../../../shared/wire/byte-string.ts";
import type { CallOptions, Store } from "../../connection/store.ts";
import { identifier } from "../../kv/names.ts";
import { OrderedIds } from "../../kv/ordered-ids.ts";
import type { SessionSource } from "../../session/session.ts";
import { sharedLeases } from "../../session/ttl-leases.ts";
import { SessionWriter } from "../ownership.ts";
import { SagaHandle } from "./handle.ts";
import { SagaOperations } from "./operations.ts";
import type { SagaPlan } from "./plan.ts";
import { SagaKeys, type SagaRecord } from "./record.ts";
import { MAX_RECORD_BYTES } from "./run.ts";
import { createUnowned, SagaRunner } from "./saga-runner.ts";

/** Timeout, retention and concurrency settings of a saga type. */
export interface SagaOptions {
  /** A saga that runs longer than this many ms is compensated, unless it is past its pivot; default: no timeout. */
  readonly timeoutMs?: number;
  /** How long a finished saga is retained, in ms; default one day. Stuck sagas do not expire. */
  readonly keepMs?: number;
  /** Maximum number of sagas that this process runs concurrently; default 100. */
  readonly concurrency?: number;
  /** Older name of `concurrency`. */
  readonly capacity?: number;
}

const SAGA: Spec<SagaOptions> = {
  timeoutMs: is.orInfinity(timerDuration),
  keepMs: period,
  concurrency: is.positiveLimit,
  capacity: olderNameOf("concurrency"),
};

/** Options of `SagaType.start`. */
export interface StartSagaOptions extends CallOptions {
  /** Saga ID. Starting an existing ID returns the existing saga; default: a generated ID. */
  readonly id?: string;
}

const START: Spec<StartSagaOptions> = { ...is.CALL, id: identifier };

/** Extra lease lifetime, so that a lease does not expire while a write that uses it is in flight. */
const LEASE_MARGIN_MS = 60_000;
const DAY_MS = 86_400_000;
const DEFAULT_CONCURRENCY = 100;
/** Maximum size of a saga's input as JSON. */
const MAX_INPUT_BYTES = MAX_RECORD_BYTES / 2;

/** Dependencies shared by all saga types of a client. */
export interface SagaParts {
  readonly store: Store;
  readonly writer: SessionWriter;
  readonly orderedIds: OrderedIds;
}

/**
 * Starts and inspects sagas of one type. Processes that define the type run them.
 *
 * @typeParam Input the saga's input, decoded from JSON.
 * @typeParam Outputs the outputs by step name.
 */
export class SagaType<Input, Outputs> {
  readonly name: string;
  /** Operator actions: list, retry and skip. */
  readonly operations: SagaOperations<Outputs>;
  protected readonly parts: SagaParts;
  protected readonly keys: SagaKeys;
  readonly #store: Store;

  /**
   * @internal Created by `q.sagas`.
   * @throws QuorateError `INVALID_ARGUMENT`
   */
  constructor(parts: SagaParts, name: string, kind: string) {
    this.name = name;
    this.parts = parts;
    this.keys = new SagaKeys(name, kind);
    this.#store = parts.store;
    this.operations = new SagaOperations(parts.writer, this.keys);
  }

  /**
   * Starts a saga.
   * @throws QuorateError `OUTCOME_UNKNOWN`: start it again with the same `id`
   */
  async start(input: Input, given: StartSagaOptions = {}): Promise<SagaHandle<Outputs>> {
    const { id = this.parts.orderedIds.next(), ...options } = checkOptions("saga.start", given, START);
    const creating = this.create(id, this.fresh(input));
    const created = await this.parts.writer.orUnknown(`the saga ${id}`, creating, options);
    return new SagaHandle(this.#store, this.keys, id, !created);
  }

  /** Returns a handle to a saga started by any process. */
  handle(id: string): SagaHandle<Outputs> {
    return new SagaHandle(this.#store, this.keys, id, true);
  }

  /**
   * The plan shape (`SagaPlan.shape`) to record with new sagas. It is empty if this process has not defined the type,
   * so that a process with any plan can run them.
   */
  protected get shape(): string {
    return "";
  }

  protected create(id: string, record: SagaRecord): Promise<boolean> {
    return createUnowned({ writer: this.parts.writer, keys: this.keys }, id, record);
  }

  /** Returns the initial record of a new saga. */
  protected fresh(input: Input): SagaRecord {
    const at = this.#store.clock.wallClock();
    return {
      state: "running",
      shape: this.shape,
      input: asJson(input),
      reason: null,
      startedAt: at,
      endedAt: null,
      undoing: false,
      steps: {},
      events: [{ at, what: "started" }],
      audit: [],
    };
  }
}

/**
 * Returns the input after a JSON round trip, as other processes will read it.
 * @throws QuorateError `INVALID_ARGUMENT`
 */
function asJson(input: unknown): unknown {
  const text = stringifyExact(input ?? null, "saga.start", "input");
  const { length } = byteStringOfText(text);
  if (length > MAX_INPUT_BYTES) {
    throw invalidArgument(
      `the saga input is ${length} bytes as JSON, limit is ${MAX_INPUT_BYTES}; store it separately and pass a reference`,
    );
  }
  return JSON.parse(text) as unknown;
}

/** Runs sagas of one type in this process, and resumes those of crashed processes. */
export class SagaDefinition<Input, Outputs> extends SagaType<Input, Outputs> implements AsyncDisposable {
  readonly #plan: SagaPlan<Input, Outputs>;
  readonly #runner: SagaRunner;

  /**
   * @internal Use `q.sagas.define()`.
   * @throws QuorateError `INVALID_ARGUMENT`
   */
  constructor(
    parts: SagaParts,
    name: string,
    kind: string,
    plan: SagaPlan<Input, Outputs>,
    { timeoutMs = Number.POSITIVE_INFINITY, keepMs = DAY_MS, concurrency = DEFAULT_CONCURRENCY }: SagaOptions,
  ) {
    super(parts, name, kind);
    if (plan.stages.length === 0) throw invalidArgument(`the saga ${name} has no steps: add at least one`);
    this.#plan = plan;
    this.#runner = new SagaRunner({
      ...parts,
      keys: this.keys,
      plan,
      retentionLeases: sharedLeases(parts.store, this.keys.live, keepMs, LEASE_MARGIN_MS),
      path: `${kind}/${encodeURIComponent(name)}`,
      timeoutMs,
      concurrency,
    });
  }

  /** IDs of the sagas that this process is running. */
  get running(): readonly string[] {
    return this.#runner.running;
  }

  /**
   * Resolves when the definition is closed.
   * @throws QuorateError the error that stopped recovery of orphaned sagas
   */
  get ended(): Promise<void> {
    return this.#runner.ended;
  }

  /**
   * Stops starting steps, waits for running steps, and releases the sagas so that other processes can resume them.
   * @throws QuorateError `TIMEOUT`, `ABORTED`; the running steps are then aborted
   */
  async close(options?: CallOptions): Promise<void> {
    options = checkOptions("saga.close", options, is.CALL);
    return await this.#runner.close(options);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  protected override get shape(): string {
    return this.#plan.shape;
  }

  protected override create(id: string, record: SagaRecord): Promise<boolean> {
    return this.#runner.create(id, record);
  }
}

/**
 * Sagas: durable sequences of steps that are compensated if a step fails.
 *
 * @example
 * ```ts
 * const plan = saga<{ item: string; card: string }>()
 *   .step("reserve", {
 *     run: ({ item }, { key }) => stock.reserve(item, key),
 *     compensate: ({ item }, { key }) => stock.release(item, key),
 *   })
 *   .step("pay", { run: ({ card }, { key, outputs }) => bank.charge(card, outputs.reserve.price, key) });
 * await using orders = q.sagas.define("order", plan);
 * const order = await orders.start({ item: "book", card: "42" }, { id: "order-7" });
 * const { pay } = await order.result();
 * ```
 */
export class Sagas {
  readonly #parts: SagaParts;
  readonly #kind: string;

  /** @internal Use `q.sagas`. `q.tcc` wraps a second instance. */
  constructor(sessions: SessionSource, kind = "saga") {
    const { store } = sessions;
    this.#kind = kind;
    this.#parts = { store, writer: new SessionWriter(sessions, `${kind}//w/`), orderedIds: new OrderedIds(store) };
  }

  /**
   * Defines a saga type. This process then also resumes sagas of the type that have no owner, so define it only where
   * its services are reachable, and with the same steps in every process.
   * @throws QuorateError `INVALID_ARGUMENT`
   */
  define<Input, Outputs>(
    name: string,
    plan: SagaPlan<Input, Outputs>,
    options: SagaOptions = {},
  ): SagaDefinition<Input, Outputs> {
    is.objectWith("a plan from saga().step()", "stages")(plan, "sagas.define", "plan");
    options = checkOptions("sagas.define", options, SAGA);
    return new SagaDefinition(this.#parts, name, this.#kind, plan, options);
  }

  /** Returns a saga type without its steps, for starting sagas, awaiting results and operator actions. */
  type<Input, Outputs>(name: string): SagaType<Input, Outputs> {
    return new SagaType(this.#parts, name, this.#kind);
  }
}
