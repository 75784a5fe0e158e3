/**
 * Receives a snapshot from the leader in chunks, writes it to disk, and notifies the engine when it is complete. One
 * snapshot is received at a time. A different snapshot replaces the current one unless it is older and from the same
 * sender. An out-of-order chunk is acknowledged with the expected offset, so duplicates and gaps after a broken
 * connection cost only that acknowledgement.
 */

import type { Logger, MemberId } from "../../environment.ts";
import type { SnapshotMeta } from "../consensus/engine.ts";
import type { SnapshotWriter } from "../persistence/storage.ts";
import type { TransferObserver } from "./counters.ts";
import { AckState, type SnapshotAck, type SnapshotChunk } from "./snapshot-frames.ts";
import type { SnapshotTarget } from "./timed-snapshots.ts";

interface IncomingSnapshot {
  readonly meta: SnapshotMeta;
  readonly size: number;
  from: MemberId;
  writer: SnapshotWriter | null;
  /** Bytes accepted so far, including those not written yet. */
  expectedOffset: number;
  /** Promise chain that runs the disk operations in order. */
  work: Promise<void>;
  isFinished: boolean;
  onEnded?: ReturnType<TransferObserver>;
}

export class SnapshotReceiver {
  #incoming: IncomingSnapshot | null = null;
  #stopped = false;
  readonly #storage: SnapshotTarget;
  readonly #logger: Logger;
  readonly #started: TransferObserver | undefined;
  readonly #ack: (to: MemberId, ack: SnapshotAck) => void;
  readonly #received: (from: MemberId, meta: SnapshotMeta) => void;

  constructor(options: {
    storage: SnapshotTarget;
    logger: Logger;
    ack: (to: MemberId, ack: SnapshotAck) => void;
    /** Called when the whole snapshot is on disk and verified. */
    received: (from: MemberId, meta: SnapshotMeta) => void;
    started?: TransferObserver;
  }) {
    this.#started = options.started;
    this.#storage = options.storage;
    this.#logger = options.logger;
    this.#ack = options.ack;
    this.#received = options.received;
  }

  get busy(): boolean {
    return this.#incoming !== null;
  }

  /** Handles a chunk. `applied` is this replica's applied index. A snapshot at or below it is not needed. */
  chunk(from: MemberId, chunk: SnapshotChunk, applied: number): void {
    if (this.#stopped) return;
    const { meta } = chunk;
    if (meta.index <= applied) return this.#sendAck(from, meta, chunk.size, AckState.done);
    const current = this.#incoming;
    if (current !== null && !isSameSnapshot(current.meta, meta)) {
      const older = meta.epoch < current.meta.epoch || meta.index < current.meta.index;
      if (older && from === current.from) return this.#sendAck(from, meta, 0, AckState.refused);
      this.#abandon(current);
    }
    const incoming = this.#incoming ?? this.#begin(from, chunk);
    incoming.from = from;
    if (chunk.offset !== incoming.expectedOffset || chunk.offset + chunk.content.length > chunk.size) {
      return this.#sendAck(from, meta, incoming.expectedOffset, AckState.more);
    }
    incoming.expectedOffset += chunk.content.length;
    // Copy the content, because the frame's bytes belong to the connection's buffer.
    this.#enqueue(incoming, (content) => this.#write(incoming, content), new Uint8Array(chunk.content));
  }

  /** Abandons the transfer if the replica has reached the snapshot's index through the log. */
  applied(index: number): void {
    if (this.#incoming !== null && this.#incoming.meta.index <= index) this.#abandon(this.#incoming);
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    const current = this.#incoming;
    if (current === null) return;
    this.#abandon(current);
    await current.work;
  }

  #begin(from: MemberId, { meta, size }: SnapshotChunk): IncomingSnapshot {
    this.#logger.info(
      { index: meta.index, bytes: size },
      `receiving snapshot ${meta.index} from ${from.toString(16)}, ${size} bytes`,
    );
    const incoming: IncomingSnapshot = {
      meta,
      size,
      from,
      writer: null,
      expectedOffset: 0,
      work: Promise.resolve(),
      isFinished: false,
    };
    incoming.onEnded = this.#started?.(from);
    this.#incoming = incoming;
    return incoming;
  }

  #enqueue(incoming: IncomingSnapshot, step: (content: Uint8Array) => Promise<void>, content: Uint8Array): void {
    incoming.work = incoming.work
      .then(() => (incoming.isFinished ? undefined : step(content)))
      .catch((error: unknown) => {
        this.#logger.warn({ error: String(error) }, `cannot receive snapshot ${incoming.meta.index}: ${String(error)}`);
        this.#abandon(incoming);
        this.#sendAck(incoming.from, incoming.meta, 0, AckState.refused);
      });
  }

  async #write(incoming: IncomingSnapshot, content: Uint8Array): Promise<void> {
    incoming.writer ??= await this.#storage.beginSnapshot(incoming.meta);
    await incoming.writer.write(content);
    if (incoming.isFinished) return;
    if (incoming.writer.offset < incoming.size) {
      return this.#sendAck(incoming.from, incoming.meta, incoming.writer.offset, AckState.more);
    }
    await incoming.writer.commit();
    if (!incoming.isFinished) incoming.onEnded?.(true);
    incoming.isFinished = true;
    if (this.#incoming === incoming) this.#incoming = null;
    this.#received(incoming.from, incoming.meta);
    this.#sendAck(incoming.from, incoming.meta, incoming.size, AckState.done);
  }

  #abandon(incoming: IncomingSnapshot): void {
    if (incoming.isFinished) return;
    incoming.isFinished = true;
    incoming.onEnded?.(false);
    if (this.#incoming === incoming) this.#incoming = null;
    incoming.work = incoming.work
      .then(() => incoming.writer?.abort())
      .catch((error: unknown) => {
        this.#logger.warn({ error: String(error) }, `cannot clean up an abandoned snapshot: ${String(error)}`);
      });
  }

  #sendAck(to: MemberId, meta: SnapshotMeta, offset: number, state: AckState): void {
    this.#ack(to, { index: meta.index, epoch: meta.epoch, offset, state });
  }
}

function isSameSnapshot(a: SnapshotMeta, b: SnapshotMeta): boolean {
  return a.index === b.index && a.epoch === b.epoch;
}
