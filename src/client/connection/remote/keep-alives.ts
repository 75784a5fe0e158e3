/**
 * Sends lease renewals. All renewals share one stream, on which the member responds in request order.
 *
 * If the stream fails or a response takes too long, every pending renewal on it fails. Renewals are safe to retry on
 * another member. A slow stream stays open for a while, because a late response still extends the lease.
 *
 * A connection can die silently, as behind a load balancer, and pings take longer than a TTL to notice. After a renewal
 * has timed out, later ones on that connection are therefore also sent on a new one, until it responds again.
 *
 * etcd's gRPC proxy forwards only the first request for a lease on a stream. It then renews the lease on its own
 * schedule, even for a client that hangs, and delays responses by up to a third of the TTL. Through the proxy, each
 * renewal therefore has its own stream.
 */
import type { Clock, Scheduled } from "../../../environment.ts";
import { GrpcStatus } from "../../../errors.ts";
import type { LeaseId } from "../../../shared/wire/kv.ts";
import { leaseKeepAlive, memberList } from "../../../shared/wire/methods.ts";
import { CallFailure, type OutboundStream } from "../channel.ts";
import type { LeaseRenewal } from "../store.ts";
import { type Attempt, MIN_ATTEMPT_MS, metadataOf } from "./calls.ts";
import type { Connected } from "./member.ts";

/**
 * Timeout for a renewal through the proxy. The proxy sends renewals every 500 ms, so a renewal that takes this long is
 * following an earlier stream's schedule.
 */
const PROXY_ATTEMPT_MS = 1_500;

/** How long a stream that is no longer used waits for the responses that it still owes. */
const LATE_RESPONSE_MS = 30_000;

export interface Renewal extends LeaseRenewal {
  /** The revision of the member that responded, or 0 if unknown. */
  readonly revision: number;
}

interface PendingRenewal {
  /** The renewal's position among the requests of the stream. */
  readonly sequence: number;
  readonly sentAt: number;
  readonly onLate: ((renewal: Renewal) => void) | undefined;
  /** Whether the attempt has already failed. */
  isAbandoned: boolean;
  resolve(renewal: Renewal): void;
  reject(error: CallFailure): void;
}

export class KeepAlives {
  readonly #clock: Clock;
  readonly #isProxy = new WeakMap<Connected, boolean>();
  /** The network connections on which the last renewal timed out. */
  readonly #silent = new WeakSet<Connected>();
  #stream: KeepAliveStream | null = null;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Returns a function for `Calls.attempt` that sends one renewal. */
  renew(id: LeaseId, onLate?: PendingRenewal["onLate"]): Attempt<Renewal> {
    return (connected, token, timeoutMs, ctx) => {
      if (!this.#isProxy.has(connected)) this.#detectProxy(connected, token, timeoutMs);
      if (this.#isProxy.get(connected) === true) {
        const dedicated = new KeepAliveStream(connected, token, this.#clock);
        return dedicated
          .renew(id, Math.min(timeoutMs, PROXY_ATTEMPT_MS), ctx.signal)
          .finally(() => dedicated.close(interrupted()));
      }
      let stream = this.#stream;
      if (stream === null || stream.isClosed || stream.connected !== connected || stream.token !== token) {
        stream?.retire(new CallFailure("UNAVAILABLE", GrpcStatus.unavailable, MOVED_MESSAGE, { mayHaveArrived: true }));
        stream = new KeepAliveStream(connected, token, this.#clock);
        this.#stream = stream;
      }
      const renewing = stream.renew(id, timeoutMs, ctx.signal, onLate);
      if (connected.member.dialler.address === undefined) return renewing;
      const sentAt = this.#clock.now();
      renewing.then(
        () => this.#silent.delete(connected),
        () => this.#clock.now() - sentAt >= Math.max(MIN_ATTEMPT_MS, 0.9 * timeoutMs) && this.#silent.add(connected),
      );
      if (!this.#silent.has(connected)) return renewing;
      return new Promise((resolve, reject) => {
        const finished = new AbortController();
        void renewing.then(resolve, reject).finally(() => finished.abort());
        // Only the connection in use decides that the attempt has failed.
        this.#renewOnSpare(connected, token, id, timeoutMs, finished.signal).then(resolve, () => undefined);
      });
    };
  }

  async #renewOnSpare(
    { member }: Connected,
    token: string,
    id: LeaseId,
    timeoutMs: number,
    signal: AbortSignal,
  ): Promise<Renewal> {
    const spare = await member.dialSpare(signal);
    try {
      signal.throwIfAborted();
      return await new KeepAliveStream(spare, token, this.#clock).renew(id, timeoutMs, signal);
    } finally {
      spare.channel.close();
    }
  }

  /** Closes the shared stream. Its pending renewals are retried unless the store is closed. */
  close(): void {
    this.#stream?.close(interrupted());
    this.#stream = null;
  }

  /**
   * Checks in the background whether the connection is to etcd's gRPC proxy, and if so closes its shared stream. The
   * proxy responds to MemberList itself, without a header.
   */
  #detectProxy(connected: Connected, token: string, timeoutMs: number): void {
    this.#isProxy.set(connected, false);
    connected.channel.call(memberList, {}, { timeoutMs, metadata: metadataOf(token, false) }).then(
      ({ header }) => {
        if (header !== undefined) return;
        this.#isProxy.set(connected, true);
        if (this.#stream?.connected === connected) this.close();
      },
      (error: unknown) => {
        if (error instanceof CallFailure && error.status === GrpcStatus.deadlineExceeded)
          this.#isProxy.delete(connected);
      },
    );
  }
}

/** Creates a failure that is retried and does not cause the member to be suspected. */
function interrupted(): CallFailure {
  return new CallFailure("CANCELLED", GrpcStatus.cancelled, "the keep-alive stream was closed", {
    mayHaveArrived: true,
  });
}

const MOVED_MESSAGE = "renewals have moved to another connection";

class KeepAliveStream {
  readonly connected: Connected;
  readonly token: string;
  readonly #clock: Clock;
  readonly #outbound: OutboundStream<{ readonly ID: bigint }>;
  /** The pending renewals of each lease, in the order in which they were sent. Responses arrive in the same order. */
  readonly #pending = new Map<LeaseId, PendingRenewal[]>();
  #sent = 0;
  #endError: CallFailure | null = null;
  /** Set while the stream is open only for late responses. */
  #lingering: Scheduled | null = null;

  constructor(connected: Connected, token: string, clock: Clock) {
    this.connected = connected;
    this.token = token;
    this.#clock = clock;
    this.#outbound = connected.channel.open(
      leaseKeepAlive,
      {
        // The proxy reports a missing lease with a TTL of -1, and a member with 0.
        reply: ({ ID, TTL, header }) => this.#onResponse(ID, Math.max(0, Number(TTL)), Number(header?.revision ?? 0)),
        ended: (error) =>
          this.#end(error ?? CallFailure.answered(GrpcStatus.unavailable, "the member ended the stream")),
      },
      metadataOf(token, true),
    );
  }

  get isClosed(): boolean {
    return this.#endError !== null;
  }

  renew(id: LeaseId, timeoutMs: number, signal: AbortSignal, onLate?: PendingRenewal["onLate"]): Promise<Renewal> {
    if (this.#endError !== null) return Promise.reject(this.#endError);
    const { promise, resolve, reject } = Promise.withResolvers<Renewal>();
    const renewal: PendingRenewal = {
      sequence: this.#sent++,
      sentAt: this.#clock.now(),
      onLate,
      isAbandoned: false,
      resolve,
      reject,
    };
    const queue = this.#pending.get(id);
    if (queue === undefined) this.#pending.set(id, [renewal]);
    else queue.push(renewal);
    const abandon = (error: CallFailure): void => {
      // The renewal stays in the queue, so that a late response is not matched to a later request.
      renewal.isAbandoned = true;
      reject(error);
      if (this.#clock.now() - renewal.sentAt >= MIN_ATTEMPT_MS) this.retire(error);
    };
    const timer = this.#clock.after(timeoutMs, () =>
      abandon(
        new CallFailure("DEADLINE_EXCEEDED", GrpcStatus.deadlineExceeded, `no response within ${timeoutMs} ms`, {
          mayHaveArrived: true,
        }),
      ),
    );
    const abort = (): void =>
      abandon(
        new CallFailure("CANCELLED", GrpcStatus.cancelled, "the lease renewal was cancelled", { mayHaveArrived: true }),
      );
    signal.addEventListener("abort", abort, { once: true });
    this.#outbound.send({ ID: id });
    return promise.finally(() => {
      timer.cancel();
      signal.removeEventListener("abort", abort);
    });
  }

  close(error: CallFailure): void {
    if (this.#endError !== null && this.#lingering === null) return;
    this.#outbound.cancel();
    this.#end(error);
  }

  /** Fails the pending renewals and accepts no more, but keeps listening if a caller wants late responses. */
  retire(error: CallFailure): void {
    if (this.#endError !== null) return;
    const all = [...this.#pending.values()].flat();
    if (all.every(({ onLate }) => onLate === undefined)) return this.close(error);
    this.#endError = error;
    this.#lingering = this.#clock.after(LATE_RESPONSE_MS, () => this.close(error));
    for (const renewal of all) {
      renewal.isAbandoned = true;
      renewal.reject(error);
    }
  }

  #onResponse(id: LeaseId, ttlSeconds: number, revision: number): void {
    const queue = this.#pending.get(id);
    const first = queue?.shift();
    if (queue?.length === 0) this.#pending.delete(id);
    if (first === undefined) return;
    const renewal = { ttlSeconds, sentAt: first.sentAt, revision };
    if (first.isAbandoned) first.onLate?.(renewal);
    else first.resolve(renewal);
    if (this.#endError !== null && this.#pending.size === 0) this.close(this.#endError);
  }

  #end(error: CallFailure): void {
    this.#lingering?.cancel();
    this.#lingering = null;
    this.#endError ??= error;
    const all = [...this.#pending.values()].flat().sort((a, b) => a.sequence - b.sequence);
    this.#pending.clear();
    // A denied renewal ends the whole stream, but the denial concerns only the oldest request.
    const isDenial = error.status === GrpcStatus.permissionDenied;
    for (const [index, renewal] of all.entries()) renewal.reject(isDenial && index > 0 ? interrupted() : error);
  }
}
