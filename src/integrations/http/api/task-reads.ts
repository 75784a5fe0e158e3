/** Lets the callers of one task share reads and response bodies, because a result can have many megabytes. */
import { type Load, SharedLoads } from "../../../client/context/shared-loads.ts";
import type { Call, Reply } from "./route.ts";

const PIECE_BYTES = 64 << 10;

const readsByApi = new WeakMap<Call["settings"], TaskReads>();

export function readsOf({ settings }: Call): TaskReads {
  const reads = readsByApi.get(settings) ?? new TaskReads();
  readsByApi.set(settings, reads);
  return reads;
}

export class TaskReads {
  readonly #loads = new SharedLoads<unknown>();
  readonly #running = new Map<string, Promise<unknown>>();
  /** The last large body of each task, for as long as a response is sending it. */
  readonly #bodies = new Map<string, WeakRef<Buffer>>();

  /** Joins the wait for the task's outcome. Rejects with the reason of `signal` when that is aborted. */
  outcome(call: Call, signal: AbortSignal): Promise<void> {
    const { handle } = call;
    return this.#join(keyOf("outcome", call), signal, async (shared) => {
      await handle.result({ signal: shared });
    });
  }

  /** Joins the task's next read of this kind. The one in flight could lack a change that the caller has already seen. */
  next<T>(kind: string, call: Call, read: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const key = keyOf(kind, call);
    return this.#join(key, call.signal, async (signal, seal) => {
      await this.#running.get(key);
      signal.throwIfAborted();
      seal();
      const reading = read(signal);
      const ended = Promise.allSettled([unlessAborted(reading, signal)]).then(() => this.#running.delete(key));
      this.#running.set(key, ended);
      return await reading;
    });
  }

  /** Returns a source of copies of `reply`. They send a large body in pieces, from one buffer. */
  copies(call: Call, { body, ...head }: Reply): () => Reply {
    if (typeof body !== "string" || body.length <= PIECE_BYTES) return () => ({ ...head, body });
    for (const [key, kept] of this.#bodies) if (kept.deref() === undefined) this.#bodies.delete(key);
    const [key, fresh] = [keyOf("body", call), Buffer.from(body)];
    const earlier = this.#bodies.get(key)?.deref();
    const bytes = earlier?.equals(fresh) === true ? earlier : fresh;
    this.#bodies.set(key, new WeakRef(bytes));
    return inPieces(head, bytes);
  }

  async #join<T>(key: string, signal: AbortSignal, load: Load<T>): Promise<T> {
    signal.throwIfAborted();
    using share = this.#loads.join(key, load);
    return (await unlessAborted(share.value, signal)) as T;
  }
}

function keyOf(kind: string, { type, handle }: Call): string {
  return JSON.stringify([kind, type.name, handle.id]);
}

function unlessAborted<T>(promise: Promise<T>, signal: AbortSignal): Promise<T> {
  return new Promise((resolve, reject) => {
    const abort = (): void => reject(signal.reason);
    signal.addEventListener("abort", abort);
    void promise.then(resolve, reject).finally(() => signal.removeEventListener("abort", abort));
  });
}

function inPieces({ status, headers }: Omit<Reply, "body">, bytes: Buffer): () => Reply {
  return () => {
    let at = 0;
    const pull = (controller: ReadableStreamDefaultController<Uint8Array>): void => {
      if (at >= bytes.length) controller.close();
      // A copy, because its consumer may change or transfer it.
      else controller.enqueue(new Uint8Array(bytes.subarray(at, (at += PIECE_BYTES))));
    };
    const body = new ReadableStream<Uint8Array>({ pull }, { highWaterMark: 0 });
    return { status, headers: { ...headers, "content-length": String(bytes.length) }, body };
  };
}
