/**
 * Coordinates a replica's snapshots: takes one when the log has grown or a defragmentation needs it, streams the newest
 * to members that are too far behind, and receives snapshots from the leader.
 */

import type { MemberId } from "../../environment.ts";
import type { Input, SnapshotMeta, Status } from "../consensus/engine.ts";
import { FrameKind } from "../peers/transport.ts";
import type { Keyspace, KeyspaceImage } from "../state-machine/keyspace.ts";
import type { ReplicaCounters } from "./counters.ts";
import { Defragmenter } from "./defragmenter.ts";
import type { ReplicaOptions } from "./options.ts";
import { decodeAck, decodeChunk, encodeAck } from "./snapshot-frames.ts";
import { SnapshotReceiver } from "./snapshot-receiver.ts";
import { SnapshotSender } from "./snapshot-sender.ts";
import { type LogUsage, SnapshotTaker } from "./snapshot-taker.ts";
import { timedSnapshots } from "./timed-snapshots.ts";

/** Approximate memory used by an entry, excluding its data. */
const ENTRY_OVERHEAD_BYTES = 128;
/**
 * Frozen keyspaces may always retain this fraction of `maxStateBytes` as compacted history, even if the live keyspace
 * is full.
 */
const ALWAYS_RETAINED_FRACTION = 1 / 8;

export interface SnapshotPorts {
  /** Returns the size of the entry at `index`, or 0 if the engine does not hold it in memory. */
  readonly entryBytes: (index: number) => number;
  readonly status: () => Pick<Status, "firstIndex" | "peers">;
  readonly counters: ReplicaCounters;
  readonly step: (input: Input) => void;
  /** Returns the applied position, and a function that freezes the keyspace. */
  readonly applied: () => { readonly meta: SnapshotMeta; readonly freeze: () => KeyspaceImage };
  readonly keyspace: () => Keyspace;
  readonly isWithinEntry: () => boolean;
  readonly failed: (error: unknown) => void;
}

export class Snapshots {
  readonly defragmenter: Defragmenter;
  readonly #options: ReplicaOptions;
  readonly #ports: SnapshotPorts;
  readonly #taker: SnapshotTaker;
  readonly #sender: SnapshotSender;
  readonly #receiver: SnapshotReceiver;
  /**
   * True if a new snapshot is needed because the one on disk is unreadable or too old for a peer. It is taken at the
   * next opportunity, such as when an entry is applied.
   */
  #isSnapshotRequested = false;
  /** Peers that are waiting for a snapshot to be taken, with the minimum index that each needs. */
  readonly #waiting = new Map<MemberId, number>();
  /** When each peer last reported that it is receiving a large frame, during which it cannot respond. */
  readonly #receiptAt = new Map<MemberId, number>();

  constructor(options: ReplicaOptions, ports: SnapshotPorts) {
    const { environment, storage, transport, group } = options;
    const { clock, logger } = environment;
    const { counters, step } = ports;
    this.#options = options;
    this.#ports = ports;
    this.defragmenter = new Defragmenter(options.keyspace.compactRevision, logger);
    this.#taker = new SnapshotTaker({
      clock,
      storage: timedSnapshots(storage, clock, counters, "snapshot"),
      policy: options.snapshotPolicy,
      usage: () => this.#usage(),
      logger,
      taken: (meta, bytes, compactRevision) => {
        this.#taken(meta, bytes);
        this.defragmenter.saved(compactRevision);
      },
      postponed: (error) => this.defragmenter.fail(error),
      failed: ports.failed,
    });
    this.#sender = new SnapshotSender({
      storage,
      clock,
      logger,
      chunkBytes: options.snapshotChunkBytes,
      resendMs: options.snapshotResendMs,
      send: (to, pieces) => {
        const sent = transport.send(to, group, FrameKind.snapshotChunk, pieces, true);
        transport.flush();
        return sent;
      },
      started: (to) => counters.onSnapshotTransfer?.("send", to),
      isQueued: (to) => (transport.link(to)?.queuedBytes ?? 0) > 0,
      sent: (to, index, ok) => {
        if (ok) counters.snapshotsSent++;
        step({ type: "snapshotSent", to, index, ok });
      },
      unreadable: () => {
        this.#isSnapshotRequested = true;
      },
    });
    this.#receiver = new SnapshotReceiver({
      storage: timedSnapshots(storage, clock, counters, "receivedSnapshot"),
      started: (from) => counters.onSnapshotTransfer?.("receive", from),
      logger,
      ack: (to, ack) => {
        transport.send(to, group, FrameKind.snapshotAck, [encodeAck(ack)], false);
        transport.flush();
      },
      received: (from, snapshot) => step({ type: "snapshotReceived", from, snapshot }),
    });
  }

  /** True while the member's own snapshot is being written. */
  get isTaking(): boolean {
    return this.#taker.busy;
  }

  chunk(from: MemberId, payload: Uint8Array): void {
    const chunk = decodeChunk(payload);
    if (chunk !== null) this.#receiver.chunk(from, chunk, this.#ports.applied().meta.index);
  }

  ack(from: MemberId, payload: Uint8Array): void {
    const ack = decodeAck(payload);
    if (ack !== null) this.#sender.ack(from, ack);
  }

  receipt(peer: MemberId): void {
    this.#receiptAt.set(peer, this.#options.environment.clock.now());
    this.#sender.receipt(peer);
  }

  linkUp(peer: MemberId): void {
    this.#sender.linkUp(peer);
  }

  tick(): void {
    this.#sender.tick();
    if (this.defragmenter.needsSnapshot) this.#takeIfDue();
    if (this.#waiting.size === 0 || !this.#taker.isReady) return;
    for (const [to, index] of this.#waiting) this.send(to, index);
  }

  entryApplied(bytes: number): void {
    this.#taker.applied(1, bytes);
  }

  /**
   * Keeps the compacted history that frozen keyspaces retain from filling the heap. If the state exceeds
   * `maxStateBytes` because of it, all frozen keyspaces are released, which aborts snapshot downloads and hash
   * computations. The member's own snapshot has to finish for the log to shrink, so while one is being taken, applying
   * waits instead.
   * @returns whether entries may be applied now
   */
  limitRetainedHistory(): boolean {
    const { maxStateBytes = Number.POSITIVE_INFINITY } = this.#options;
    const keyspace = this.#ports.keyspace();
    const { pinnedBytes } = keyspace;
    if (pinnedBytes <= maxStateBytes * ALWAYS_RETAINED_FRACTION) return true;
    if (keyspace.liveBytes + keyspace.historyBytes + pinnedBytes <= maxStateBytes) return true;
    if (this.#taker.busy) return false;
    keyspace.releaseImages();
    return true;
  }

  /**
   * Called when the applied index advances to `index`. Abandons an incoming snapshot that is no longer needed, and
   * takes a snapshot if one is due.
   */
  applied(index: number): void {
    this.#receiver.applied(index);
    this.#takeIfDue();
  }

  /** Called when a snapshot from the leader has replaced the state. */
  installed(meta: SnapshotMeta): void {
    this.#ports.counters.snapshotsInstalled++;
    this.#options.environment.logger.info(
      { index: meta.index, epoch: meta.epoch },
      `installed snapshot at index ${meta.index}`,
    );
    this.#taker.reset();
    this.defragmenter.saved(this.#ports.keyspace().compactRevision);
    this.#release(meta.index);
  }

  /** Sends `to` a snapshot at or above `index`, as requested by the engine. */
  send(to: MemberId, index: number): void {
    this.#waiting.delete(to);
    this.#sender.begin(to, index).then((started) => {
      if (started) return;
      // No snapshot is recent enough. Take one, and send it on the first tick after it is written.
      this.#waiting.set(to, index);
      if (!this.#taker.isReady) return;
      this.#isSnapshotRequested = true;
      this.#takeIfDue();
    }, this.#ports.failed);
  }

  /** Fails all outgoing transfers. Called when this member loses leadership. */
  demote(): void {
    this.#sender.stop();
    for (const [to, index] of this.#waiting) this.#ports.step({ type: "snapshotSent", to, index, ok: false });
    this.#waiting.clear();
  }

  async stop(): Promise<void> {
    this.#sender.stop();
    await Promise.all([this.#taker.stop(), this.#receiver.stop()]);
  }

  #takeIfDue(): void {
    const { meta, freeze } = this.#ports.applied();
    if (this.#taker.busy || meta.index === 0 || this.#ports.isWithinEntry()) return;
    if (!this.#ports.keyspace().hasData) return;
    const isDue = !this.#receiver.busy && (this.#isSnapshotRequested || this.#taker.due);
    // A defragmentation does not wait for an incoming snapshot, whose sender may be gone.
    if (!isDue && !this.defragmenter.needsSnapshot) return;
    this.#isSnapshotRequested = false;
    this.#taker.take(meta, freeze());
  }

  #usage(): LogUsage {
    const { applied, entryBytes, keyspace, status } = this.#ports;
    const { liveBytes, historyBytes, counts } = keyspace();
    const last = applied().meta.index;
    let heldBytes = 0;
    for (let index = status().firstIndex; index <= last; index++) heldBytes += entryBytes(index);
    return { stateBytes: liveBytes + historyBytes, changes: counts.puts + counts.deletes, heldBytes };
  }

  #taken(snapshot: SnapshotMeta, bytes: number): void {
    this.#ports.step({ type: "compact", snapshot, upTo: this.#compactionIndex(snapshot.index, bytes) });
    this.#release(snapshot.index);
  }

  /**
   * Returns the index up to which the log can be compacted after a snapshot at `index`. The log keeps a few entries for
   * lagging peers, and all entries that a member that is catching up still needs. Otherwise a member that receives one
   * snapshot while the next is taken would need that one too, and might never catch up. Those extra entries are not
   * kept if they are larger than both `catchUpBytes` and the new snapshot, which is then cheaper to send.
   */
  #compactionIndex(index: number, snapshotBytes: number): number {
    const { catchUpEntries, catchUpBytes } = this.#options;
    const defaultIndex = this.#walkBack(index, index - catchUpEntries, catchUpBytes);
    const needed = this.#minPeerIndex();
    if (needed >= defaultIndex) return defaultIndex;
    return this.#walkBack(index, needed, Math.max(catchUpBytes, snapshotBytes)) === needed ? needed : defaultIndex;
  }

  /**
   * Returns the lowest index that an active, replicating peer has reached, or that a snapshot being sent covers. That
   * peer needs the entries after it. Peers that need already dropped entries are ignored. Returns Infinity if there is
   * no such peer.
   */
  #minPeerIndex(): number {
    const { firstIndex, peers } = this.#ports.status();
    const reached = new Map(this.#sender.sending());
    const { environment, snapshotResendMs } = this.#options;
    for (const [id, at] of this.#receiptAt)
      if (at < environment.clock.now() - snapshotResendMs) this.#receiptAt.delete(id);
    for (const [id, { active, state, match }] of peers)
      if ((active || this.#receiptAt.has(id)) && state === "replicate") reached.set(id, match);
    // A peer that needs an entry that was already dropped gets another snapshot anyway.
    return Math.min(...[...reached.values()].filter((index) => index + 1 >= firstIndex));
  }

  /** Walks back from `index` towards `minIndex` over at most `maxBytes` of entries, and returns the index reached. */
  #walkBack(index: number, minIndex: number, maxBytes: number): number {
    let bytes = 0;
    let current = index;
    while (current > Math.max(0, minIndex)) {
      bytes += this.#ports.entryBytes(current) + ENTRY_OVERHEAD_BYTES;
      if (bytes > maxBytes) break;
      current--;
    }
    return current;
  }

  #release(index: number): void {
    this.#options.storage.release(index).catch(this.#ports.failed);
  }
}
