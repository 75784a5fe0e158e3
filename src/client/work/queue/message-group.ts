/**
 * Works through a line that was claimed: one message after the other, in their order, until it is empty or it has had its
 * share.
 *
 *     claimed ─▶ read ─▶ begin ─▶ delivered ─▶ gone ─▶ next …      empty: claim and mark go, if it is still empty then
 *                          ▲          └─ retry: after a while ┐
 *                          └──────────────────────────────────┘
 */

import type { KeyValue } from "../../../shared/wire/kv.ts";
import type { Store } from "../../connection/store.ts";
import { OperationContext } from "../../context/operation-context.ts";
import { deleteOp, getOp, isAbsent, isCreatedAt, prefixRange, putOp, rangeRequest } from "../../kv/requests.ts";
import { begin, begunBefore, begunTimes, type ClaimedLine } from "./claimer.ts";
import type { Ended, Found } from "./delivery.ts";
import { decodeAny } from "./envelope.ts";
import { type Layout, tokenOf } from "./layout.ts";

const PAGE = 16;
/** Messages until others' lines get their turn. */
const SHARE = 64;

/** One that is its line's first, and begun. */
export interface Begun {
  readonly found: Found;
  /** How often before. */
  readonly begun: number;
  /** Greater than that of each attempt before. */
  readonly fence: number;
}

/** Who takes the messages of a line. */
export interface Taker {
  /** Delivers one message; `ended` is called with what became of it. */
  deliver(message: Begun, ended: (ended: Ended) => void): Promise<void>;
  /** Whether nobody here takes messages any more. */
  isClosing(): boolean;
  /** The line waits for the next attempt at a message: others may have its room until then. */
  rest(): void;
  /** It goes on. Returns whether there is room for it; else it is given back. */
  wakes(): boolean;
  /** Delays a last attempt as `last-attempts.ts` describes, and returns what ends its slot. Null for earlier attempts. */
  isolate(begun: number): Promise<(() => void) | null>;
}

/** Resolves when the line is given back, or was lost. */
export async function runLine(store: Store, layout: Layout, line: ClaimedLine, taker: Taker): Promise<void> {
  const { claim, lane, part } = line;
  const { key, rangeEnd } = prefixRange(layout.line(lane, part));
  using ctx = new OperationContext(store.clock, {}, claim);
  let count = 0;
  let endIsolation = null as (() => void) | null;
  try {
    while (claim.held) {
      const kvs = await ctx.race(claim.read(rangeRequest(key, { rangeEnd, limit: PAGE })));
      for (const kv of kvs) {
        // What is behind one that stays must not come before it.
        if (taker.isClosing() || count >= SHARE || !(await deliverUntilGone(kv))) return;
        count += 1;
      }
      if (taker.isClosing() || count >= SHARE) return;
      if (kvs.length < PAGE && (await finish())) return;
    }
  } finally {
    endIsolation?.();
    // However it ends: nobody else would let it go as long as the session lives.
    await claim.drop([layout.wake(lane)]);
  }

  async function finish(): Promise<boolean> {
    const mark = layout.lineMark(lane, part);
    const request = {
      compare: [isAbsent(key, rangeEnd)],
      success: [claim.release, deleteOp(mark)],
      failure: [getOp(claim.key, { keysOnly: true })],
    };
    const { succeeded } = await claim.write({ request });
    if (succeeded) claim.end();
    return succeeded;
  }

  /** False: it stays, since nobody here takes it. */
  async function deliverUntilGone(kv: KeyValue): Promise<boolean> {
    const token = tokenOf(kv.key);
    const stored = decodeAny(kv.key, kv.value, lane);
    const found = { key: kv.key, createRevision: kv.createRevision, token, stored };
    // Only the first message can have been in a consumer that crashed. Its attempt is not counted until that is checked.
    for (let isUnchecked = count === 0; claim.held && !taker.isClosing(); isUnchecked = false) {
      const neverBegun = isUnchecked ? [isAbsent(layout.begun(token))] : [];
      const stepped = await claim.write({
        request: {
          compare: [isCreatedAt(kv.key, kv.createRevision), isAbsent(layout.paused), ...neverBegun],
          success: [begin(layout.begun(token))],
          failure: [],
        },
      });
      if (!stepped.succeeded) {
        // The queue is paused, or the message or the claim is gone. The next holder reads the group again.
        if (!isUnchecked) return false;
        const [counted] = await claim.read(rangeRequest(layout.begun(token)));
        endIsolation = await taker.isolate(begunTimes(counted));
        continue;
      }
      const { begun, isWritten } = await begunBefore(claim, layout, token, stepped, 0);
      let fence = stepped.revision;
      if (isWritten) {
        const again = putOp(layout.begun(token), `${begun + 1}`);
        fence = (await claim.write({ request: { compare: [], success: [again], failure: [] } })).revision;
      }
      const { promise, resolve } = Promise.withResolvers<Ended>();
      await taker.deliver({ found, begun, fence }, resolve);
      const ended = await ctx.race(promise);
      endIsolation?.();
      if (ended === "gone") return true;
      if (ended === "back" || ended.againInMs === 0) continue;
      taker.rest();
      await ctx.sleep(ended.againInMs);
      if (!taker.wakes()) return false;
    }
    return false;
  }
}
