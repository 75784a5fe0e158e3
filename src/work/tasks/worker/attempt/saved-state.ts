/** The checkpoints and progress reports of one attempt. */

import type { OnLostRead } from "../../../../client/codec/type-note.ts";
import type { QuorateError } from "../../../../errors.ts";
import { resultNotStored } from "../../../../shared/arguments/result.ts";
import type { ByteString } from "../../../../shared/wire/kv.ts";
import { parseCheckpoint } from "../../format/task/format.ts";
import { notStoredOf } from "../../format/task/large-value.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import type { ClaimedTask } from "./claimed-task.ts";

interface Owner {
  readonly id: string;
  /** Once it is set, nothing more is written. */
  readonly reason: QuorateError | null;
}

export class SavedState<State> {
  hasCheckpoints = false;
  /** The encoded size of the last checkpoint. */
  bytes: number;
  /** Resolves when the writes so far are done or have failed. Null before the first. */
  flushed: Promise<void> | null = null;
  readonly #typeContext: TaskTypeContext;
  #task: ClaimedTask;
  readonly #attempt: Owner;
  #state: State | null = null;
  /** The checkpoint of an earlier attempt, until it is decoded. It remains if it was not stored. */
  #loaded: ByteString | null;

  constructor(typeContext: TaskTypeContext, task: ClaimedTask, attempt: Owner, loaded: ByteString | null) {
    this.#typeContext = typeContext;
    this.#task = task;
    this.#attempt = attempt;
    this.#loaded = loaded;
    this.bytes = loaded?.length ?? 0;
  }

  /** Moves the state of a cached run to the task's next claim. */
  continueUnder(task: ClaimedTask): void {
    this.#task = task;
  }

  /**
   * Decodes the checkpoint into `state`. Call it once, before the handler.
   * @throws QuorateError `INVALID_VALUE`, `CLASS_NOT_REGISTERED`
   */
  decode(onLostRead: OnLostRead): void {
    if (this.#loaded === null || notStoredOf(this.#loaded) !== null) return;
    const { keys, codec } = this.#typeContext;
    const stored = parseCheckpoint(keys.checkpoint(this.#attempt.id), this.#loaded);
    [this.#state, this.#loaded] = [codec.revive(stored, "the checkpoint", onLostRead) as State | null, null];
  }

  get state(): State | null {
    const notStored = notStoredOf(this.#loaded ?? "");
    if (notStored !== null) throw resultNotStored(`the last checkpoint of task ${this.#attempt.id}`, notStored);
    return this.#state;
  }

  async checkpoint(state: State): Promise<void> {
    this.hasCheckpoints = true;
    const encoded = this.#typeContext.codec.encodeOutput(state, "a checkpoint");
    await this.#save("checkpoint", encoded);
    [this.#state, this.#loaded, this.bytes] = [state, null, encoded.length];
  }

  async progress(value: unknown): Promise<void> {
    const encoded = this.#typeContext.codec.encodeProgress(value);
    if (encoded !== null) await this.#save("progress", encoded);
  }

  /** Writes in order even if the handler does not await, so that an older checkpoint never overwrites a newer one. */
  #save(type: "checkpoint" | "progress", value: ByteString): Promise<void> {
    const requests = this.#task.savingOps(type, value);
    const previous = this.flushed;
    const writing = (async () => {
      await previous;
      for (const operations of requests) {
        if (this.#attempt.reason !== null) throw this.#attempt.reason;
        await this.#task.delivery.write(operations);
      }
    })();
    this.flushed = writing.catch(() => undefined);
    return writing;
  }
}
