/** Queues a client's calls for each key, and runs them in order, one turn at a time. The calls of a turn share one write. */
import type { Store } from "../../client/connection/store.ts";
import { withoutContext } from "../../client/context/async-context.ts";
import { hasCode, type OperationContext } from "../../client/context/operation-context.ts";
import { withdraw } from "../../client/session/txn-batcher.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { currentTrace } from "../../shared/tracing/context.ts";
import type { ByteString } from "../../shared/wire/kv.ts";
import { RecordCache } from "../store/record-cache.ts";
import type { EntityTypeContext } from "../type-context.ts";
import { type CallId, callIdOf, type Reply, type Request } from "./call.ts";
import { Turn, type TurnMemory, type WaitingCall } from "./turn.ts";

export const MAX_WAITING_CALLS = 10_000;
const MAX_CALLS_PER_TURN = 256;
/** Each is one comparison, one read and one put. */
const MAX_CALL_IDS_PER_TURN = 32;

export class Executor {
  readonly memory: TurnMemory = { cache: new RecordCache(), doubted: new Set() };
  readonly #store: Store;
  /** By the key of the record. An entry exists while its calls are being run. */
  readonly #queues = new Map<ByteString, WaitingCall[]>();
  #iteration: Promise<void> | undefined;

  constructor(store: Store) {
    this.#store = store;
  }

  /**
   * A caller that gives up does not free the key: later calls wait until its write has been settled.
   * @param ctx its label names the call
   * @param findId for a call ID that may need a read. The call keeps its place meanwhile.
   * @throws QuorateError `OUTCOME_UNKNOWN` if the call may have taken effect. After any other error, it has not.
   */
  run(
    type: EntityTypeContext,
    key: string,
    request: Request,
    ctx: OperationContext,
    findId?: () => Promise<CallId>,
  ): Promise<Reply> {
    const stateKey = type.state.keys.state(key);
    let queue = this.#queues.get(stateKey);
    if (queue === undefined) {
      const created: WaitingCall[] = (queue = []);
      this.#queues.set(stateKey, created);
      // The calls of one key come from many requests, so none may see another's async context.
      this.#store.clock.afterEvent(() => void withoutContext(() => this.#drain(key, stateKey, created)));
    }
    if (queue.length >= MAX_WAITING_CALLS) return Promise.reject(queueFull(ctx.what));
    const { promise, resolve, reject } = Promise.withResolvers<Reply>();
    const fail = (error: unknown): void =>
      reject(call.isSent && hasCode(error, "OUTCOME_UNKNOWN") ? outcomeUnknown(ctx.what, error) : error);
    const call: WaitingCall = {
      type,
      request,
      inTrace: currentTrace(),
      repeatedAlarms: 0,
      ctx,
      resolve,
      reject: fail,
      isSent: false,
      pendingId: undefined,
      queuedAt: type.state.telemetry.queuedAt(),
    };
    queue.push(call);
    ctx.onEnd((reason) => {
      withdraw(queue, call);
      reject(call.isSent ? outcomeUnknown(ctx.what, reason) : reason);
    });
    if (findId !== undefined) call.pendingId = addId(call, findId, queue);
    return promise;
  }

  async #drain(key: string, stateKey: ByteString, queue: WaitingCall[]): Promise<void> {
    let isNext = false;
    for (let [first] = queue; first !== undefined; [first] = queue) {
      if (first.pendingId !== undefined) {
        await first.pendingId;
        continue;
      }
      const calls = queue.splice(0, turnLength(queue, first));
      first.type.state.telemetry.noteTurn(calls);
      queue.unshift(...(await new Turn(first.type, key, calls, this.memory, isNext).run()));
      isNext = true;
      // Callers that have just got their replies can join the next turn.
      await this.#endOfIteration();
    }
    this.#queues.delete(stateKey);
  }

  /** All keys share one timer. With a timer each, the first two keys would take the batcher's slots alone. */
  #endOfIteration(): Promise<void> {
    this.#iteration ??= new Promise((resolve) => {
      this.#store.clock.soon(() => {
        this.#iteration = undefined;
        resolve();
      });
    });
    return this.#iteration;
  }
}

async function addId(call: WaitingCall, findId: () => Promise<CallId>, queue: WaitingCall[]): Promise<void> {
  try {
    call.request = Object.assign({}, call.request, { id: await findId() });
  } catch (error) {
    withdraw(queue, call);
    call.reject(error);
  }
  call.pendingId = undefined;
}

function turnLength(queue: readonly WaitingCall[], first: WaitingCall): number {
  let ids = 0;
  const end = queue.findIndex((call, at) => {
    if (callIdOf(call) !== undefined) ids += 1;
    const hasOtherCodec = call.type.codec.identity !== first.type.codec.identity;
    return at === MAX_CALLS_PER_TURN || ids > MAX_CALL_IDS_PER_TURN || hasOtherCodec || call.pendingId !== undefined;
  });
  return end < 0 ? queue.length : end;
}

function queueFull(subject: string): QuorateError {
  const message = `${subject}: ${MAX_WAITING_CALLS} calls of this client wait for the key: limit their concurrency, or use more keys`;
  return new QuorateError("QUEUE_FULL", GrpcStatus.resourceExhausted, message, { retryable: true });
}

function outcomeUnknown(subject: string, cause: unknown): QuorateError {
  const message = `${subject} may or may not have taken effect: only a call with a callId is safe to repeat`;
  return new QuorateError("OUTCOME_UNKNOWN", GrpcStatus.unknown, message, { cause, retryable: false });
}
