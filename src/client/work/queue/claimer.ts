/** Claims the messages and message groups that a search has found, and counts delivery attempts. */
import type { ByteString, Compare, KeyValue, RequestOp } from "../../../shared/wire/kv.ts";
import { TOKEN_LENGTH } from "../../kv/ordered-ids.ts";
import { getOp, isAbsent, isCreatedAt, putOp, putRequest, rangeAt, rangeRequest } from "../../kv/requests.ts";
import { isRefusal } from "../../session/errors.ts";
import type { Combiner, Stepped } from "../../session/txn-batcher.ts";
import { Claim } from "./claim.ts";
import type { Found } from "./delivery.ts";
import { decodeAny } from "./envelope.ts";
import { type Layout, tokenOf } from "./layout.ts";

/** A message that was claimed. `begun`: how often before. */
export interface ClaimedMessage {
  readonly type: "message";
  readonly claim: Claim;
  readonly found: Found;
  readonly begun: number;
  /** A number says so, and has to be written anew. */
  readonly isWritten: boolean;
  /** Who had it before has said nothing of it: it may have died of it. */
  readonly isSuspect: boolean;
}

/** A line that was claimed. */
export interface ClaimedLine {
  readonly type: "line";
  readonly claim: Claim;
  readonly lane: number;
  readonly part: ByteString;
}

export type Claimed = ClaimedMessage | ClaimedLine;

export interface MessageCandidate {
  readonly type: "message";
  readonly lane: number;
  readonly kv: Pick<KeyValue, "key" | "createRevision">;
  /** Priority and token, whatever the lane. */
  readonly order: ByteString;
  /** Its index in a listing of the partition, or NaN if it was not listed. */
  readonly position: number;
}

export type Candidate = MessageCandidate | { readonly type: "line"; readonly lane: number; readonly part: ByteString };

/** With two puts for each message, a run stays within the operations of one step. */
const MAX_RUN = 24;

/** Messages of one priority that are adjacent in their partition. */
type Run = [MessageCandidate, ...MessageCandidate[]];

/** Receives the successful claims. */
type Results = Map<Candidate, Claimed>;

export class Claimer {
  readonly #combiner: Combiner;
  readonly #layout: Layout;
  readonly #self: ByteString;
  readonly #notPaused: Compare;

  constructor(combiner: Combiner, layout: Layout, self: ByteString) {
    this.#combiner = combiner;
    this.#layout = layout;
    this.#self = self;
    this.#notPaused = isAbsent(layout.paused);
  }

  /** Returns the successful claims in the order of `candidates`. Throws only if there are none, so that none is leaked. */
  async claim(candidates: readonly Candidate[]): Promise<readonly Claimed[]> {
    const results: Results = new Map();
    try {
      await allFinished([
        ...candidates.filter((one) => one.type === "line").map((line) => this.#claimLine(line, results)),
        ...runsOf(candidates).map((run) => this.#claimRun(run, results)),
      ]);
    } catch (error) {
      if (results.size === 0) throw error;
    }
    return candidates.map((candidate) => results.get(candidate)).filter((claimed) => claimed !== undefined);
  }

  /** Claims all messages of a run or none, with one range comparison and one range read. */
  async #claimRun(run: Run, results: Results): Promise<void> {
    const [combiner, layout] = [this.#combiner, this.#layout];
    const { lane, kv: first } = run[0];
    const last = run.length === 1 ? undefined : run.at(-1)?.kv.key;
    const rangeEnd = last === undefined ? "" : `${last}\0`;
    const claimsFrom = layout.claim(lane, tokenOf(first.key));
    const claimsEnd = last === undefined ? "" : `${layout.claim(lane, tokenOf(last))}\0`;
    const compare = [isAbsent(claimsFrom, claimsEnd), this.#notPaused];
    // Other senders may have inserted messages since the listing.
    const success = [getOp(first.key, { rangeEnd, limit: 2 * run.length })];
    const entries = run.map((candidate) => {
      const token = tokenOf(candidate.kv.key);
      const claimKey = layout.claim(lane, token);
      compare.push(isCreatedAt(candidate.kv.key, candidate.kv.createRevision));
      success.push(putOp(claimKey, this.#self, combiner.session.id), begin(layout.begun(token)));
      return { candidate, token, claimKey };
    });
    const failure =
      last === undefined
        ? []
        : [getOp(first.key, { rangeEnd, keysOnly: true }), getOp(claimsFrom, { rangeEnd: claimsEnd, keysOnly: true })];
    let stepped: Stepped;
    try {
      stepped = await combiner.add({ request: { compare, success, failure }, weight: run.length });
    } catch (error) {
      if (run.length === 1 || !isRefusal(error)) throw error;
      // The server may have a low --max-txn-ops.
      return await allFinished(run.map((one) => this.#claimRun([one], results)));
    }
    const { responses, revision } = stepped;
    if (!stepped.succeeded) {
      if (run.length > 1) await allFinished(stillFree(run, responses).map((one) => this.#claimRun([one], results)));
      return;
    }
    const values = responses === null ? [] : rangeAt(responses, 0).kvs;
    for (const [at, { candidate, token, claimKey }] of entries.entries()) {
      const { key, createRevision } = candidate.kv;
      const listed = values[at]?.key === key ? values[at] : values.find((kv) => kv.key === key);
      const read = listed ?? (await combiner.read(rangeRequest(key)))[0];
      // The claim expired before its response arrived, and another consumer has finished the message.
      if (read === undefined) continue;
      const { begun, isWritten, countedAt } = await begunBefore(combiner, layout, token, stepped, 2 + 2 * at);
      const claim = new Claim(combiner, claimKey, revision, `the message ${token}`);
      const found = { key, createRevision, token, stored: decodeAny(key, read.value, lane) };
      results.set(candidate, {
        type: "message",
        claim,
        found,
        begun,
        isWritten,
        isSuspect: countedAt >= createRevision,
      });
    }
  }

  async #claimLine(candidate: Extract<Candidate, { type: "line" }>, results: Results): Promise<void> {
    const { lane, part } = candidate;
    const combiner = this.#combiner;
    const key = this.#layout.lineClaim(lane, part);
    const stepped = await combiner.add({
      request: {
        compare: [isAbsent(key), this.#notPaused],
        success: [putOp(key, this.#self, combiner.session.id)],
        failure: [],
      },
    });
    if (!stepped.succeeded) return;
    const claim = new Claim(combiner, key, stepped.revision, `the message group ${part}`);
    results.set(candidate, { type: "line", claim, lane, part });
  }
}

function runsOf(candidates: readonly Candidate[]): readonly Run[] {
  const runs: Run[] = [];
  const latest = new Map<number, Run>();
  for (const next of candidates) {
    if (next.type !== "message") continue;
    const run = latest.get(next.lane);
    if (run !== undefined && continues(run, next)) run.push(next);
    else {
      const started: Run = [next];
      latest.set(next.lane, started);
      runs.push(started);
    }
  }
  return runs;
}

/** Requires well-formed names (`<priority>/<message ID>`), because only then do claims sort as their messages do. */
function continues(run: Run, { position, order }: MessageCandidate): boolean {
  const first = run[0];
  if (run.length === MAX_RUN || position !== first.position + run.length) return false;
  return (
    order.length === TOKEN_LENGTH + 2 &&
    first.order.length === order.length &&
    order.startsWith(first.order.slice(0, 2))
  );
}

/** The messages of a failed run that still exist and are unclaimed; all of them if the response was lost. */
function stillFree(run: Run, responses: Stepped["responses"]): readonly MessageCandidate[] {
  if (responses === null) return run;
  const free = new Set(rangeAt(responses, 0).kvs.map(({ key }) => tokenOf(key)));
  for (const { key } of rangeAt(responses, 1).kvs) free.delete(tokenOf(key));
  return run.filter(({ kv }) => free.has(tokenOf(kv.key)));
}

/** As `Promise.all`, but rejects only when none is pending. */
async function allFinished(promises: readonly Promise<void>[]): Promise<void> {
  for (const result of await Promise.allSettled(promises)) if (result.status === "rejected") throw result.reason;
}

/**
 * Notes that a message is begun. The store counts: how often its key was put is how often it was begun; unless somebody
 * wrote a number, because a time did not count.
 */
export function begin(key: ByteString): RequestOp {
  return { type: "put", request: { ...putRequest(key, ""), prevKv: true } };
}

/** How often a message had been begun, by what `begin` left. */
export function begunTimes(kv: Pick<KeyValue, "version" | "value"> | null | undefined): number {
  if (kv === null || kv === undefined) return 0;
  return kv.value === "" ? kv.version : Number(kv.value);
}

/**
 * How often a message had been begun before `begin`, the operation `at` of a step, and whether a number says so. `countedAt`: the
 * revision that said it; 0: none is known.
 */
export async function begunBefore(
  combiner: Pick<Combiner, "read">,
  layout: Layout,
  token: ByteString,
  { responses, revision }: Stepped,
  at: number,
): Promise<{ readonly begun: number; readonly isWritten: boolean; readonly countedAt: number }> {
  const response = responses?.[at];
  if (response?.type === "put") {
    const { prevKv } = response.result;
    const isWritten = prevKv !== null && prevKv.value !== "";
    return { begun: begunTimes(prevKv), isWritten, countedAt: prevKv?.modRevision ?? 0 };
  }
  const [kv] = await combiner.read(rangeRequest(layout.begun(token)));
  // That time is counted there; a number that was there is lost, which makes it more at most.
  const begun = kv === undefined || kv.createRevision === revision ? 0 : begunTimes(kv) - 1;
  return { begun, isWritten: false, countedAt: 0 };
}
