/** Claims the messages and message groups that a scan has found. */

import { allFinished } from "../../../client/context/all-finished.ts";
import { ORDERED_ID_LENGTH } from "../../../client/kv/ordered-ids.ts";
import { getOp, isAbsent, isCreatedAt, putOp, rangeAt, rangeRequest } from "../../../client/kv/requests.ts";
import { isRefusal } from "../../../client/session/errors.ts";
import type { TxnBatcher, WriteResult } from "../../../client/session/txn-batcher.ts";
import type { ByteString, Compare, KeyValue } from "../../../shared/wire/kv.ts";
import type { Starts } from "../../handlers/starts.ts";
import { formatGuard } from "../../storage/format-version.ts";
import { hiddenPartition, type Layout, messageIdOf } from "../../storage/layout.ts";
import { type ClaimedCount, claimCountOp, firstCountOp, readPriorCount } from "../store/attempt-count.ts";
import { Claim } from "../store/claim.ts";
import type { StoredMessage } from "../store/delivery-parts.ts";
import { decodeLenient } from "../store/envelope.ts";
import type { LimitedClaims, PreparedClaim } from "./limited-claims.ts";

/** A successfully claimed message. */
export interface ClaimedMessage {
  readonly type: "message";
  readonly claim: Claim;
  readonly message: StoredMessage;
  readonly count: ClaimedCount;
}

/** A successfully claimed message group. `groupKey` is the group's key, encoded for use in store keys. */
export interface ClaimedGroup {
  readonly type: "group";
  readonly claim: Claim;
  readonly partition: number;
  readonly groupKey: ByteString;
}

export type Claimed = ClaimedMessage | ClaimedGroup;

export interface MessageCandidate {
  readonly type: "message";
  readonly partition: number;
  readonly kv: Pick<KeyValue, "key" | "createRevision">;
  /** The sort key, `<priority>/<message ID>`, which is comparable across partitions. */
  readonly order: ByteString;
  /** The message's index in a listing of the partition, or NaN if it was not listed. */
  readonly position: number;
}

export type Candidate =
  MessageCandidate | { readonly type: "group"; readonly partition: number; readonly groupKey: ByteString };

/**
 * The maximum number of messages in a `Run`. With two operations per message, it stays within the operation limit of one
 * batched write.
 */
const MAX_RUN = 24;

/** A sequence of messages that have the same priority and are adjacent in their partition. */
type Run = [MessageCandidate, ...MessageCandidate[]];

/** The state of one call of `claim`. */
interface Round {
  /** The messages that a free handler will start at once. */
  readonly atOnce: ReadonlySet<Candidate>;
  /** Collects the successful claims, by candidate. */
  readonly results: Map<Candidate, Claimed>;
}

export class Claimer {
  /** Only for tasks, which have no message groups. */
  readonly limited: LimitedClaims | undefined;
  readonly #batcher: TxnBatcher;
  readonly #layout: Layout;
  readonly #consumerId: ByteString;
  readonly #notPaused: Compare;
  readonly #starts: Starts;

  constructor(batcher: TxnBatcher, layout: Layout, consumerId: ByteString, starts: Starts, limited?: LimitedClaims) {
    this.limited = limited;
    this.#starts = starts;
    this.#batcher = batcher;
    this.#layout = layout;
    this.#consumerId = consumerId;
    this.#notPaused = isAbsent(layout.paused);
  }

  /**
   * Returns the successful claims in the order of `candidates`. Throws only if no claim succeeded, so that no claim is
   * leaked.
   */
  claim(candidates: readonly Candidate[]): Promise<readonly Claimed[]> {
    const messages = candidates.filter(({ type }) => type === "message");
    return this.#starts.fetch(messages.length, (atOnce) =>
      this.#claimAll(candidates, { atOnce: new Set(messages.slice(0, atOnce)), results: new Map() }),
    );
  }

  async #claimAll(candidates: readonly Candidate[], round: Round): Promise<readonly Claimed[]> {
    const { results } = round;
    try {
      await allFinished([
        ...candidates.filter((candidate) => candidate.type === "group").map((group) => this.#claimGroup(group, round)),
        ...this.#claimMessages(candidates, round),
      ]);
    } catch (error) {
      if (results.size === 0) throw error;
    }
    return candidates.map((candidate) => results.get(candidate)).filter((claimed) => claimed !== undefined);
  }

  #claimMessages(candidates: readonly Candidate[], round: Round): Promise<void>[] {
    if (this.limited === undefined)
      return splitIntoRuns(candidates, this.#layout).map((run) => this.#claimRun(run, round));
    const messages = candidates.filter((candidate) => candidate.type === "message");
    return [this.limited.claim(messages, (message) => this.#prepare([message], round))];
  }

  /**
   * Claims all messages of a run or none, with one range comparison and one range read. A run of several messages
   * succeeds only if none has an attempt count, which is cheaper than reading each count.
   */
  async #claimRun(run: Run, round: Round): Promise<void> {
    const prepared = this.#prepare(run, round);
    let result: WriteResult;
    try {
      result = await this.#batcher.add({
        guard: formatGuard(this.#layout),
        request: prepared.request,
        weight: run.length,
      });
    } catch (error) {
      if (run.length === 1 || !isRefusal(error)) throw error;
      // The write may have exceeded a low --max-txn-ops on the server, so claim the messages one by one.
      await allFinished(run.map((candidate) => this.#claimRun([candidate], round)));
      return;
    }
    const { responses } = result;
    if (!result.succeeded) {
      if (run.length > 1)
        await allFinished(stillUnclaimed(run, responses).map((candidate) => this.#claimRun([candidate], round)));
      return;
    }
    await prepared.record(result);
  }

  #prepare(run: Run, round: Round): PreparedClaim {
    const [batcher, layout] = [this.#batcher, this.#layout];
    const { partition, kv: first } = run[0];
    const last = run.length === 1 ? undefined : run.at(-1)?.kv.key;
    const rangeEnd = last === undefined ? "" : `${last}\0`;
    const claimsFrom = layout.claim(partition, messageIdOf(first.key));
    const claimsEnd = last === undefined ? "" : `${layout.claim(partition, messageIdOf(last))}\0`;
    const compare = [isAbsent(claimsFrom, claimsEnd), this.#notPaused];
    // Read more keys than the run has, because other senders may have inserted messages into the range since it was
    // listed.
    const success = [getOp(first.key, { rangeEnd, limit: 2 * run.length, maxCount: 0 })];
    const entries = run.map((candidate) => {
      const messageId = messageIdOf(candidate.kv.key);
      const claimKey = layout.claim(partition, messageId);
      compare.push(isCreatedAt(candidate.kv.key, candidate.kv.createRevision));
      const countKey = layout.attempts(messageId);
      const startsAtOnce = round.atOnce.has(candidate);
      if (run.length > 1) compare.push(isAbsent(countKey));
      const countOp = (run.length > 1 ? firstCountOp : claimCountOp)(countKey, startsAtOnce);
      success.push(putOp(claimKey, this.#consumerId, batcher.session.id), countOp);
      return { candidate, messageId, claimKey, countKey, startsAtOnce };
    });
    const failure =
      last === undefined
        ? []
        : [getOp(first.key, { rangeEnd, keysOnly: true }), getOp(claimsFrom, { rangeEnd: claimsEnd, keysOnly: true })];
    const record = async (result: WriteResult): Promise<void> => {
      const { responses, revision } = result;
      const values = responses === null ? [] : rangeAt(responses, 0).kvs;
      for (let index = 0; index < entries.length; index++) {
        const { candidate, messageId, claimKey, countKey, startsAtOnce } = entries[index] as (typeof entries)[number];
        const { key, createRevision } = candidate.kv;
        const listed = values[index]?.key === key ? values[index] : values.find((kv) => kv.key === key);
        const read = listed ?? (await batcher.read(rangeRequest(key)))[0];
        // The claim expired before its response arrived, and another consumer has finished the message.
        if (read === undefined) continue;
        const prior = run.length > 1 ? null : await readPriorCount(batcher, countKey, result, 2);
        const claim = new Claim(batcher, claimKey, revision, `the message ${messageId}`);
        const message = { key, createRevision, messageId, stored: decodeLenient(key, read.value, partition) };
        round.results.set(candidate, { type: "message", claim, message, count: { prior, startsAtOnce } });
      }
    };
    return { request: { compare, success, failure }, record };
  }

  async #claimGroup(candidate: Extract<Candidate, { type: "group" }>, { results }: Round): Promise<void> {
    const { partition, groupKey } = candidate;
    const batcher = this.#batcher;
    const key = this.#layout.groupClaim(partition, groupKey);
    const result = await batcher.add({
      guard: formatGuard(this.#layout),
      request: {
        compare: [isAbsent(key), this.#notPaused],
        success: [putOp(key, this.#consumerId, batcher.session.id)],
        failure: [],
      },
    });
    if (!result.succeeded) return;
    const claim = new Claim(batcher, key, result.revision, `the message group ${groupKey}`, this.#consumerId);
    results.set(candidate, { type: "group", claim, partition, groupKey });
  }
}

function splitIntoRuns(candidates: readonly Candidate[], layout: Layout): readonly Run[] {
  const runs: Run[] = [];
  const latest = new Map<number, Run>();
  for (const next of candidates) {
    if (next.type !== "message") continue;
    const run = latest.get(next.partition);
    // A task in a hidden partition has steps, and therefore an attempt count.
    if (layout.hasHidden && next.kv.key.startsWith(layout.ready(hiddenPartition(next.partition)))) runs.push([next]);
    else if (run !== undefined && extendsRun(run, next)) run.push(next);
    else {
      const started: Run = [next];
      latest.set(next.partition, started);
      runs.push(started);
    }
  }
  return runs;
}

/**
 * Returns true if the candidate can be appended to the run. Its name must be well formed (`<priority>/<message ID>`),
 * because only then do claim keys sort in the same order as their messages.
 */
function extendsRun(run: Run, { position, order }: MessageCandidate): boolean {
  const first = run[0];
  if (run.length === MAX_RUN || position !== first.position + run.length) return false;
  return (
    order.length === ORDERED_ID_LENGTH + 2 &&
    first.order.length === order.length &&
    order.startsWith(first.order.slice(0, 2))
  );
}

/** Returns the messages of a failed run that still exist and are unclaimed, or all of them if the response was lost. */
function stillUnclaimed(run: Run, responses: WriteResult["responses"]): readonly MessageCandidate[] {
  if (responses === null) return run;
  const free = new Set(rangeAt(responses, 0).kvs.map(({ key }) => messageIdOf(key)));
  for (const { key } of rangeAt(responses, 1).kvs) free.delete(messageIdOf(key));
  return run.filter(({ kv }) => free.has(messageIdOf(kv.key)));
}
