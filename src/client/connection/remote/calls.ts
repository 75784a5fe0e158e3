/**
 * One request, one answer, from whichever member can give it.
 *
 * A read is repeated on other members as long as its time lasts. A write is repeated only while it certainly has had no
 * effect: it never left, or a member said that it did nothing. Once it may have arrived, it is answered, refused, or
 * rejected with OUTCOME_UNKNOWN.
 */
import type { Clock, Random } from "../../../environment.ts";
import { isError, type QuorateError } from "../../../errors.ts";
import type { ResponseHeader } from "../../../shared/wire/kv.ts";
import type { Method } from "../../../shared/wire/methods.ts";
import type { OperationContext } from "../../context/operation-context.ts";
import { Backoff } from "../backoff.ts";
import { CallFailure } from "../channel.ts";
import { storeErrors } from "../errors.ts";
import { withQuotaRemedy } from "../no-space.ts";
import { explainOversize } from "../request-size.ts";
import { classifyFailure } from "./classify-failure.ts";
import { type Credentials, MIN_LOGIN_MS } from "./credentials.ts";
import type { Freshness } from "./freshness.ts";
import type { Connected, Member } from "./member.ts";
import type { Members } from "./members.ts";
import type { RemoteLimits } from "./options.ts";
import { writeError } from "./unknown-outcome.ts";

/**
 * Less is no time for an attempt, ms: what is left goes to one as a whole, and a member that does not answer within it
 * is under no suspicion.
 */
export const MIN_ATTEMPT_MS = 400;
/** A call that is refused with one fresh token after the other gives up. */
const MAX_TOKEN_REJECTIONS = 3;

export interface CallsOptions {
  readonly members: Members;
  readonly credentials: Credentials;
  readonly freshness: Freshness;
  readonly clock: Clock;
  readonly random: Random;
  readonly limits: RemoteLimits;
  /** An attempt had no effect, and another one follows. */
  readonly onRetry: (description: string, endpoint: string, error: QuorateError) => void;
}

export interface CallKind {
  /** It may be made twice. */
  readonly isRead: boolean;
  /** Only a member with a leader can answer: one without shall say so at once. */
  readonly needsLeader: boolean;
  /** The revision in the answer's header is at least that of everything acknowledged before the request left. */
  readonly isCurrent: boolean;
}

export const WRITE: CallKind = { isRead: false, needsLeader: true, isCurrent: true };

/** One attempt: it rejects with a `CallFailure`, after `timeoutMs` at the latest, or at once when `ctx` is over. */
export type Attempt<T> = (connected: Connected, token: string, timeoutMs: number, ctx: OperationContext) => Promise<T>;

export interface TimedResponse<T> {
  readonly response: T;
  /** When the request that was answered left, ms on the clock. */
  readonly sentAt: number;
}

export class Calls {
  readonly #options: CallsOptions;

  constructor(options: CallsOptions) {
    this.#options = options;
  }

  /** A unary call. */
  async call<Request, Response extends { readonly header?: unknown }>(
    method: Method<Request, Response>,
    request: Request,
    kind: CallKind,
    ctx: OperationContext,
  ): Promise<TimedResponse<Response>> {
    const result = await this.attempt<Response>(kind, ctx, ({ channel }, token, timeoutMs, { signal }) =>
      channel.call(method, request, { timeoutMs, signal, metadata: metadataOf(token, kind.needsLeader) }),
    ).catch((error: unknown) => {
      throw explainOversize(error, method, request);
    });
    const revision = revisionOf(result.response);
    if (kind.isCurrent) this.#options.freshness.observeLinearizable(result.sentAt, revision);
    else this.#options.freshness.observe(revision);
    return result;
  }

  /** What any exchange with a member goes by, however it is made. */
  async attempt<T>(kind: CallKind, ctx: OperationContext, send: Attempt<T>): Promise<TimedResponse<T>> {
    const { members, credentials, clock, random, limits, onRetry } = this.#options;
    const backoff = new Backoff(random, limits.firstBackOffMs, limits.longestBackOffMs);
    const tried = new Set<Member>();
    let tokenRejections = 0;
    for (;;) {
      const connected = await members.getConnection(ctx, tried).catch((error: unknown) => {
        throw explainTimeout(ctx, error);
      });
      let token: string | null = null;
      let sentAt = 0;
      try {
        token = await credentials.tokenFor(connected, ctx, this.#loginMs(ctx, tried.size));
        sentAt = clock.now();
        const response = await send(connected, token, this.#attemptMs(kind, ctx, tried.size), ctx);
        members.recordResponse(connected, kind.needsLeader);
        return { response, sentAt };
      } catch (error) {
        const sent = token !== null && sentAt > 0 && error !== ctx.reason;
        if (!(error instanceof CallFailure))
          throw kind.isRead || !sent ? explainTimeout(ctx, error) : this.#outcomeUnknown(ctx, error);
        const { mayTakeEffect, remedy, suspectReason } = classifyFailure(error);
        const suspicion = ctx.reason === null ? suspectReason : "silent";
        const elapsedMs = clock.now() - sentAt;
        if (suspicion !== null && !isCancelled(ctx) && (suspicion !== "silent" || elapsedMs >= MIN_ATTEMPT_MS)) {
          members.suspect(connected, suspicion, error);
        }
        const isOutcomeUnknown = sent && mayTakeEffect && !kind.isRead;
        if (ctx.reason !== null)
          throw isOutcomeUnknown ? writeError(ctx.what, error, ctx.reason) : explainTimeout(ctx, ctx.reason);
        if (isOutcomeUnknown) throw writeError(ctx.what, error, withQuotaRemedy(error));
        if (tokenRejections === 0 && credentials.mayNeedLogin(token, error)) {
          credentials.onTokenRejected("", error);
          tokenRejections += 1;
          continue;
        }
        if (remedy === "none") throw withQuotaRemedy(error);
        ctx.lastFailure = error;
        if (remedy === "token") {
          credentials.onTokenRejected(token ?? "", error);
          if (++tokenRejections === MAX_TOKEN_REJECTIONS) throw storeErrors.unauthenticated(error.message, error);
        }
        onRetry(ctx.what, connected.member.endpoint, error);
        if (remedy === "token") continue;
      }
      const wasTried = tried.has(connected.member);
      tried.add(connected.member);
      // There are others yet. The same one twice: the others cannot be reached.
      if (!wasTried && tried.size < members.size) continue;
      tried.clear();
      await ctx.sleep(backoff.next(), { background: true }).catch((error: unknown) => {
        throw explainTimeout(ctx, error);
      });
    }
  }

  /**
   * How long this attempt may take. A read leaves half of its time to other members: one that is frozen does not
   * answer at all. A write has only this.
   */
  #attemptMs({ isRead }: Pick<CallKind, "isRead">, ctx: OperationContext, tried: number): number {
    const { remainingMs } = ctx;
    const halfMs = remainingMs / 2;
    const isLast = !isRead || tried + 1 >= this.#options.members.size || halfMs < MIN_ATTEMPT_MS;
    return Math.max(1, isLast ? remainingMs : halfMs);
  }

  /** A login can be repeated, like a read. */
  #loginMs(ctx: OperationContext, tried: number): number {
    const attemptMs = this.#attemptMs({ isRead: true }, ctx, tried);
    return Math.max(MIN_LOGIN_MS, Number.isFinite(attemptMs) ? attemptMs : this.#options.limits.timeoutMs);
  }

  #outcomeUnknown(ctx: OperationContext, error: unknown): QuorateError {
    const cause = isError(error) ? error : new Error(String(error));
    return storeErrors.outcomeUnknown(ctx.what, cause);
  }
}

const NEEDS_LEADER: Readonly<Record<string, string>> = { hasleader: "true" };

/** What goes beside a request. */
export function metadataOf(token: string, needsLeader: boolean): Readonly<Record<string, string>> {
  if (token === "" && needsLeader) return NEEDS_LEADER;
  return {
    ...(token === "" ? {} : { authorization: token }),
    // A member that is cut off refuses at once, instead of letting the call wait for a leader.
    ...(needsLeader ? NEEDS_LEADER : {}),
  };
}

/** The caller gave it up: that says nothing about the member. */
function isCancelled({ reason }: OperationContext): boolean {
  return reason !== null && reason.code !== "TIMEOUT";
}

/** What a call that had no effect is rejected with. */
function explainTimeout(ctx: OperationContext, error: unknown): unknown {
  const last = ctx.lastFailure;
  if (error === ctx.reason && ctx.reason?.code === "TIMEOUT" && last?.code === "NO_LEADER") {
    return storeErrors.noLeader(ctx.what, last);
  }
  return error;
}

/** Of a hand-made message or a generated one; 0 if there is none. */
function revisionOf(response: { readonly header?: unknown }): number {
  const header = response.header as Partial<ResponseHeader> | { readonly revision?: bigint } | undefined;
  return Number(header?.revision ?? 0);
}
