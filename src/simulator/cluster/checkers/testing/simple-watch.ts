/** A correct watch that splits its events into messages at random. */
import type { SeededRandom } from "../../../../server/consensus/random.ts";
import type { WatchEvent } from "../../../../shared/wire/kv.ts";
import type { CommittedChange, EventTime, WatchRecord } from "../../history.ts";
import { isInRange } from "../key-range.ts";

export class SimpleWatch {
  readonly record: WatchRecord;
  /** The first revision that has not been delivered yet. */
  next: number;
  #isCanceled = false;

  constructor(record: Omit<WatchRecord, "messages" | "ended">, timestamp: EventTime, revision: number) {
    this.record = { ...record, messages: [{ type: "created", timestamp, revision }], ended: null };
    this.next = record.startRevision > 0 ? record.startRevision : revision + 1;
  }

  /**
   * Delivers all events up to `upTo` in one or two messages. If there are none, it may send a progress message. If the
   * watch's next revision is compacted, it cancels the watch instead.
   */
  deliver(
    changes: readonly CommittedChange[],
    upTo: number,
    compacted: number,
    random: SeededRandom,
    timestamp: () => EventTime,
  ): void {
    if (this.#isCanceled) return;
    const { messages, prevKv } = this.record;
    if (this.next < compacted) {
      this.#isCanceled = true;
      messages.push({ type: "canceled", timestamp: timestamp(), revision: 0, compactRevision: compacted, reason: "" });
      return;
    }
    if (upTo < this.next) return;
    const events = changes
      .slice(Math.max(0, this.next - 2), upTo - 1)
      .flatMap((change) => change.events.filter((event) => this.#isWatched(event)));
    this.next = upTo + 1;
    if (events.length === 0) {
      if (random.bernoulli(0.3)) messages.push({ type: "progress", timestamp: timestamp(), revision: upTo });
      return;
    }
    const delivered = events.map((event): WatchEvent => {
      const isHidden = !prevKv || event.kv.modRevision <= compacted;
      return { ...event, prevKv: isHidden ? null : event.prevKv };
    });
    const cut = random.bernoulli(0.3) ? random.below(delivered.length) : 0;
    const first = delivered.slice(0, cut);
    const last = first.at(-1)?.kv.modRevision;
    const rest = delivered.slice(cut);
    if (last !== undefined) {
      const fragment = rest[0]?.kv.modRevision === last;
      messages.push({ type: "events", timestamp: timestamp(), revision: last, fragment, events: first });
    }
    messages.push({ type: "events", timestamp: timestamp(), revision: upTo, fragment: false, events: rest });
  }

  #isWatched(event: WatchEvent): boolean {
    const { noPut, noDelete } = this.record;
    return isInRange(event.kv.key, this.record) && !(event.type === "put" ? noPut : noDelete);
  }
}
