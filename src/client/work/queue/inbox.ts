/**
 * The consumer's side of a direct handoff (`handoff.ts`). Senders write the inbox key only while it is absent, and the
 * consumer deletes it only after reading it, so no claim goes unnoticed.
 */
import type { ByteString, KeyValue } from "../../../shared/wire/kv.ts";
import { follow } from "../../kv/list-and-watch.ts";
import { comparison, deleteOp, getOp, isCreatedAt, putOp, rangeAt, rangeRequest } from "../../kv/requests.ts";
import type { Combiner } from "../../session/txn-batcher.ts";
import { Claim } from "./claim.ts";
import type { ClaimedMessage } from "./claimer.ts";
import { decodeAny } from "./envelope.ts";
import { encodeOffer, type IdleLanes, Streak } from "./handoff.ts";
import { type Layout, tokenOf } from "./layout.ts";

export class Inbox {
  readonly #combiner: Combiner;
  readonly #layout: Layout;
  readonly #key: ByteString;
  readonly #offerKey: ByteString;
  readonly #accept: (message: ClaimedMessage) => void;
  readonly #streak = new Streak();
  /** Offers and withdrawals run one at a time. Never rejects. */
  #writes: Promise<unknown> = Promise.resolve();
  /** Null while no offer is stored or in flight. */
  #stopWatching: (() => void) | null = null;
  #needsOffer = false;
  #isDisabled = false;
  /** The revision of the last handoff that was read. */
  #received = 0;

  constructor(combiner: Combiner, layout: Layout, self: ByteString, accept: (message: ClaimedMessage) => void) {
    this.#combiner = combiner;
    this.#layout = layout;
    this.#key = layout.inbox(self);
    this.#offerKey = `${layout.offers}${self}`;
    this.#accept = accept;
  }

  recordClaims(count: number): void {
    if (count === 0) return;
    this.#streak.record(this.#combiner.session.store.clock.now(), count === 1);
    this.#needsOffer = true;
  }

  /** Offers to take one message, if single messages have been arriving steadily. */
  offer(idle: IdleLanes | null): void {
    const { store, id } = this.#combiner.session;
    if (idle === null || !this.#needsOffer || this.#isDisabled || !this.#streak.isActive(store.clock.now())) return;
    this.#needsOffer = false;
    this.#stopWatching ??= this.#watch();
    const clear = {
      compare: [isCreatedAt(this.#key, this.#received)],
      success: [deleteOp(this.#key)],
      failure: [getOp(this.#key)],
    };
    const success = [putOp(this.#offerKey, encodeOffer(idle), id), { type: "txn", request: clear } as const];
    this.#write(async () => {
      const { responses } = await this.#combiner.addLater({ request: { compare: [], success, failure: [] } });
      const cleared = responses?.[1];
      // A handoff that the watch has not reported yet.
      if (cleared?.type === "txn" && !cleared.result.succeeded) {
        for (const kv of rangeAt(cleared.result.responses, 0).kvs) this.#receive(kv);
      }
    });
  }

  /** Deletes the offer, and accepts a message that was handed off before that. Never rejects. */
  async withdraw(): Promise<void> {
    if (this.#stopWatching !== null) {
      this.#stopWatching();
      this.#stopWatching = null;
      this.#write(async () => {
        const { writes } = this.#combiner.session;
        await writes.deleteIf(this.#offerKey, comparison(this.#offerKey, { version: 0 }, ">"));
        const [kv] = await this.#combiner.read(rangeRequest(this.#key));
        if (kv === undefined) return;
        this.#receive(kv);
        await writes.discard(this.#key, kv.createRevision);
      });
    }
    await this.#writes;
  }

  #write(run: () => Promise<unknown>): void {
    this.#writes = this.#writes.then(run).catch(() => this.#disable());
  }

  /** The consumer still finds all messages by searching, and reports a lasting error there. */
  #disable(): void {
    this.#isDisabled = true;
  }

  /** Returns a function that stops the watch. If the watch stalls, the next offer or withdrawal reads the inbox. */
  #watch(): () => void {
    const { store } = this.#combiner.session;
    const stop = new AbortController();
    const cancel = this.#streak.onEnd(store, () => void this.withdraw());
    const run = async (): Promise<void> => {
      for await (const { events } of follow(store, { key: this.#key, rangeEnd: "" }, { signal: stop.signal })) {
        for (const { type, kv } of events) if (type === "put") this.#receive(kv);
      }
    };
    run().catch(() => this.#disable());
    return () => {
      cancel();
      stop.abort();
    };
  }

  #receive({ value, createRevision }: KeyValue): void {
    if (createRevision <= this.#received || !this.#combiner.session.check()) return;
    this.#received = createRevision;
    const [digits = "", name = ""] = value.split(" ", 2);
    const lane = Number(digits);
    const key = `${this.#layout.ready(lane)}${name}`;
    const token = tokenOf(name);
    const stored = decodeAny(key, value.slice(digits.length + name.length + 2), lane);
    const claim = new Claim(this.#combiner, this.#layout.claim(lane, token), createRevision, `the message ${token}`);
    this.recordClaims(1);
    const found = { key, createRevision, token, stored };
    this.#accept({ type: "message", claim, found, begun: 0, isWritten: false, isSuspect: false });
  }
}
