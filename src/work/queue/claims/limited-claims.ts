/**
 * Keeps the claims of all consumers within a limit.
 *
 *     read the version key, the usage and the candidates ─▶ claim as many as fit, and put the version key, if it has hardly changed
 *
 * Every limited write raises the version, which bounds what the usage can have gained since the read. Nothing is reserved,
 * so a consumer that stalls holds up no other.
 *
 * While all waiting messages fit, each consumer serves its own partitions. Otherwise the limit decides which messages wait,
 * so every consumer claims the first messages of all partitions, until it is idle again.
 */

import { OperationContext } from "../../../client/context/operation-context.ts";
import { byKey, getPrefixOp } from "../../../client/kv/multi-read.ts";
import { comparison, getOp, isCreatedAt, putOp, rangeAt } from "../../../client/kv/requests.ts";
import { isRefusal } from "../../../client/session/errors.ts";
import type { TxnBatcher, WriteResult } from "../../../client/session/txn-batcher.ts";
import type { KeyValue, RequestOp, ResponseOp, TxnRequest } from "../../../shared/wire/kv.ts";
import { formatGuard } from "../../storage/format-version.ts";
import { type Layout, messageIdOf } from "../../storage/layout.ts";
import type { Partitions } from "../fleet/partitions.ts";
import type { RosterWriter } from "../fleet/roster-writer.ts";

type Writes = Pick<TxnRequest, "compare" | "success">;

/** What a limit permits at one revision. */
export interface Allowance {
  readonly free: number;
  /** The number of claims in the queue. */
  readonly claims: number;
  /** When to look again if nothing is free, unless this consumer ends a claim first. */
  readonly recheckMs: number;
  /** Sends `writes`, followed by whatever counts `count` claims. Returns null if a comparison has failed. */
  commit(
    count: number,
    writes: Writes,
    send: (request: TxnRequest) => Promise<WriteResult>,
    ctx: OperationContext,
  ): Promise<WriteResult | null>;
}

export interface ClaimLimit {
  readonly reads: readonly RequestOp[];
  /** Takes responses that start with those of `reads`. */
  allowanceOf(responses: readonly ResponseOp[]): Allowance;
}

/** A claim that is ready to be sent. */
export interface PreparedClaim {
  readonly request: TxnRequest;
  /** Takes the result of a write that succeeded. */
  record(result: WriteResult): Promise<void>;
}

interface Message {
  readonly partition: number;
  readonly kv: { readonly key: string; readonly createRevision: number };
}

interface Parts {
  readonly batcher: TxnBatcher;
  readonly layout: Layout;
  readonly partitions: Partitions;
  readonly help: RosterWriter;
}

/** Stays within the operation limit of one batched write. Other consumers rely on this bound, so no release may raise it. */
const CLAIMS_PER_WRITE = 12;
/** With this much free capacity, a limit is not full, however many messages wait. It bounds their count. */
const AMPLE = 500;
/** More than any fleet has. */
const ALL_CONSUMERS = 2 ** 20;

export class LimitedClaims {
  /** The messages that the latest `claim` has left in the queue for lack of capacity. */
  denied: readonly Message[] = [];
  recheckMs = 0;
  readonly #limit: ClaimLimit;
  readonly #batcher: TxnBatcher;
  readonly #layout: Layout;
  readonly #partitions: Partitions;
  readonly #help: RosterWriter;
  #lastFree = 0;
  #lastClaims = 0;
  #perWrite = CLAIMS_PER_WRITE;

  constructor(limit: ClaimLimit, { batcher, layout, partitions, help }: Parts) {
    this.#partitions = partitions;
    this.#help = help;
    this.#limit = limit;
    this.#batcher = batcher;
    this.#layout = layout;
  }

  /** Returns how many of `want` claims will probably fit. Reads only if the limit was close. */
  async fitting(want: number, ctx: OperationContext): Promise<number> {
    this.denied = [];
    if (this.#lastFree > 0 && !this.#partitions.ignoresOwners) return want;
    if (this.#lastFree < want) this.#observe(await ctx.race(this.#batcher.readAll(this.#limit.reads)));
    return Math.min(want, this.#lastFree);
  }

  /** Call it when a scan has found nothing to claim. */
  onIdle(): void {
    if (this.#partitions.areClean) this.#partitions.setIgnoresOwners(false, this.#batcher.session.store.clock.now());
  }

  async claim<Each extends Message>(
    messages: readonly Each[],
    prepare: (message: Each) => PreparedClaim,
  ): Promise<void> {
    const layout = this.#layout;
    const claimKeyOf = ({ partition, kv }: Message): string => layout.claim(partition, messageIdOf(kv.key));
    const pending = [...new Map(messages.map((each) => [each.kv.key, each])).values()];
    this.denied = [];
    while (pending.length > 0) {
      const next = pending.splice(0, this.#perWrite);
      const keys = [layout.limitVersion, layout.paused, ...next.flatMap((each) => [each.kv.key, claimKeyOf(each)])];
      const reads = [...this.#limit.reads, ...keys.map((key) => getOp(key, { keysOnly: true }))];
      const countsReady = !this.#partitions.ownsAll;
      if (countsReady)
        reads.push(getPrefixOp(layout.allReady, { countOnly: true, maxCount: this.#lastClaims + 2 * AMPLE }));
      try {
        const responses = await this.#batcher.readAll(reads);
        const [allowance, found] = [this.#observe(responses), byKey(responses)];
        const open = next.filter(
          (each) => found.get(each.kv.key)?.createRevision === each.kv.createRevision && !found.has(claimKeyOf(each)),
        );
        if (found.has(layout.paused)) return;
        const waiting = countsReady ? rangeAt(responses, reads.length - 1).count - allowance.claims : 0;
        if (allowance.free === 0 || allowance.free < Math.min(waiting, AMPLE)) {
          this.#onFull();
          this.denied = [...open, ...pending];
          return;
        }
        const claims = open.slice(0, allowance.free).map(prepare);
        const version = found.get(layout.limitVersion);
        const hasClaimed = claims.length > 0 && (await this.#commit(claims, allowance, version));
        pending.unshift(...open.slice(hasClaimed ? claims.length : 0));
      } catch (error) {
        if (next.length === 1 || !isRefusal(error)) throw error;
        // The request may have exceeded a low --max-txn-ops on the server.
        this.#perWrite = next.length >> 1;
        pending.unshift(...next);
      }
    }
  }

  #observe(responses: readonly ResponseOp[]): Allowance {
    const allowance = this.#limit.allowanceOf(responses);
    this.#lastFree = allowance.free;
    this.recheckMs = allowance.recheckMs;
    this.#lastClaims = allowance.claims;
    if (allowance.free === 0 || this.#partitions.ignoresOwners) this.#onFull();
    return allowance;
  }

  /** A consumer that frees capacity must know of the waiting messages, so all are called on duty. */
  #onFull(): void {
    this.#partitions.setIgnoresOwners(true, this.#batcher.session.store.clock.now());
    this.#help.onTakeover(ALL_CONSUMERS);
  }

  async #commit(claims: readonly PreparedClaim[], allowance: Allowance, read: KeyValue | undefined): Promise<boolean> {
    const [batcher, layout] = [this.#batcher, this.#layout];
    const otherWrites = Math.min(AMPLE, Math.floor((allowance.free - claims.length) / CLAIMS_PER_WRITE));
    const stillFits = [
      isCreatedAt(layout.limitVersion, read?.createRevision ?? 0),
      comparison(layout.limitVersion, { version: (read?.version ?? 0) + otherWrites + 1 }, "<"),
    ];
    const writes = {
      compare: [...stillFits, ...claims.flatMap(({ request }) => request.compare)],
      success: [...claims.flatMap(({ request }) => request.success), putOp(layout.limitVersion, "")],
    };
    const send = (request: TxnRequest): Promise<WriteResult> =>
      batcher.add({ guard: formatGuard(layout), request, weight: claims.length });
    using ctx = new OperationContext(batcher.session.store.clock, {}, batcher.session);
    const result = await allowance.commit(claims.length, writes, send, ctx);
    if (result === null) return false;
    this.#lastFree -= claims.length;
    const responses = result.responses?.slice();
    for (const claim of claims)
      await claim.record({ ...result, responses: responses?.splice(0, claim.request.success.length) ?? null });
    return true;
  }
}
