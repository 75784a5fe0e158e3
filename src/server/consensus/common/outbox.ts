/** Accumulates the effects of steps until `effects()` drains them. */
import type { Effects, Notice, Outbound, Refusal, SnapshotMeta } from "../engine.ts";

export class Outbox {
  messages: Outbound[] = [];
  reads: { id: number; index: number }[] = [];
  accepted: { id: number; epoch: number; index: number }[] = [];
  refused: { id: number; reason: Refusal; detail: string }[] = [];
  sendSnapshot: { to: bigint; index: number }[] = [];
  notices: Notice[] = [];
  installSnapshot: SnapshotMeta | null = null;

  refuse(id: number, reason: Refusal, detail: string): void {
    this.refused.push({ id, reason, detail });
  }

  /** Returns the accumulated effects, combined with `rest`, and empties the outbox. */
  take(rest: Pick<Effects, "write" | "committed" | "statusChanged" | "wakeAt">): Effects {
    const { messages, reads, accepted, refused, sendSnapshot, notices, installSnapshot } = this;
    if (messages.length > 0) this.messages = [];
    if (reads.length > 0) this.reads = [];
    if (accepted.length > 0) this.accepted = [];
    if (refused.length > 0) this.refused = [];
    if (sendSnapshot.length > 0) this.sendSnapshot = [];
    if (notices.length > 0) this.notices = [];
    this.installSnapshot = null;
    return {
      write: rest.write,
      committed: rest.committed,
      statusChanged: rest.statusChanged,
      wakeAt: rest.wakeAt,
      messages: messages.length > 0 ? messages : EMPTY,
      reads: reads.length > 0 ? reads : EMPTY,
      accepted: accepted.length > 0 ? accepted : EMPTY,
      refused: refused.length > 0 ? refused : EMPTY,
      sendSnapshot: sendSnapshot.length > 0 ? sendSnapshot : EMPTY,
      notices: notices.length > 0 ? notices : EMPTY,
      installSnapshot,
    };
  }
}

const EMPTY: readonly never[] = Object.freeze([]);
