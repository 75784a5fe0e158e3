/**
 * The interceptor that every call passes through before it reaches a service. It decides whether this member serves the
 * call, checks the client's access and records metrics.
 *
 * - A call waits until the member's start has reached a stage in which it can answer (startup.ts).
 * - A learner serves only calls that tolerate stale data: serializable ranges, status, snapshots and health checks.
 * - A call with `hasleader: true` is refused immediately while no leader is known. Streams with this metadata end after
 *   three election timeouts without a leader, so that the client can switch to a member that is not partitioned.
 *   A starting member gives a watch another UNAVAILABLE error, because etcd's clients never reopen one after `no leader`.
 * - With authentication enabled, most calls require a login or the root role.
 * - A call with a new JWT waits until it is verified.
 * - A unary call that stale user or role data could wrongly authorize waits until this member has caught up.
 * - With an audit log, each outcome is recorded. Services record the requests on bidirectional streams themselves.
 * - When the member stops, open streams end with `server stopped`, so that clients fail over immediately.
 */
import type { Clock, Scheduled } from "../../environment.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { LinkedQueue } from "../../shared/grpc/http2/linked-queue.ts";
import { etcdErrors, MEMBER_STARTING } from "../../shared/wire/etcd-errors.ts";
import { decodeRangeRequest } from "../../shared/wire/kv-codec.ts";
import type { Access } from "./access/access.ts";
import type { Audit } from "./access/audit.ts";
import type { CatchUp } from "./access/catch-up.ts";
import type { ClusterView } from "./cluster-view.ts";
import type { BidiCall, Call, Method, Respond } from "./grpc-listener.ts";
import { InterceptedStream } from "./intercepted-stream.ts";
import { errorFor, refuse } from "./messages.ts";
import type { MeterFactory } from "./metric-families/calls.ts";
import type { StartupQueue } from "./startup-queue.ts";

export interface InterceptorOptions {
  readonly view: ClusterView;
  readonly access: Access;
  readonly catchUp: CatchUp;
  readonly startupQueue?: StartupQueue | undefined;
  readonly audit: Audit | undefined;
  readonly clock: Clock;
  readonly electionTimeoutMs: number;
  readonly meter: MeterFactory;
}

const RANGE = "/etcdserverpb.KV/Range";
const WATCH = "/etcdserverpb.Watch/Watch";
/** The replica drops these writes itself if their calls have ended, and counts them. */
const KEY_WRITES: ReadonlySet<string> = new Set(
  ["Put", "DeleteRange", "Txn"].map((name) => `/etcdserverpb.KV/${name}`),
);
/** Paces clients that reopen a refused watch without a backoff. */
const WATCH_REFUSAL_DELAY_MS = 100;
const LEARNER_METHODS: ReadonlySet<string> = new Set([
  "/etcdserverpb.Maintenance/Status",
  "/etcdserverpb.Maintenance/Snapshot",
  "/grpc.health.v1.Health/Check",
  "/grpc.health.v1.Health/Watch",
  "/grpc.health.v1.Health/List",
]);

export class Interceptor {
  readonly #options: InterceptorOptions;
  /**
   * The open streams. A linked list is used because many short streams, such as single lease renewals, would constantly
   * rehash a Set.
   */
  readonly #streams = new LinkedQueue<InterceptedStream>();
  #openStreams = 0;
  readonly #unsubscribe: () => void;
  #noLeaderTimer: Scheduled | null = null;

  constructor(options: InterceptorOptions) {
    this.#options = options;
    this.#unsubscribe = options.view.onChange(() => {
      this.#updateNoLeaderTimer();
      // A joining member accepts streams before its log shows that it is a learner. End the streams that a learner does
      // not serve, because a learner can lag arbitrarily far behind.
      if (options.view.isLearner)
        this.#endStreams(etcdErrors.notSupportedForLearner, ({ path }) => !LEARNER_METHODS.has(path));
    });
    this.#updateNoLeaderTimer();
  }

  /** The number of open streams. */
  get openStreams(): number {
    return this.#openStreams;
  }

  intercept(method: Method): Method {
    const { path, kind } = method;
    const meter = this.#options.meter(path, kind);
    const { access, audit, catchUp, startupQueue } = this.#options;
    const { jwt } = access;
    if (method.kind === "unary") {
      const serve = (request: Uint8Array, call: Call, respond: Respond, refusal?: QuorateError): void => {
        if (refusal === undefined && startupQueue?.holds(path) === true) {
          const held = new Uint8Array(request);
          return startupQueue.add(path, call, held.length, (error) => serve(held, call, respond, error));
        }
        const startedAt = meter.started(call);
        meter.received(request);
        const recordOutcome = audit?.begin(call, request);
        let open = true;
        const finish = (error: QuorateError | null, response: Uint8Array): void => {
          if (!open) return;
          open = false;
          if (error === null) meter.sent(response);
          meter.handled(error === null ? GrpcStatus.ok : error.status, startedAt);
          recordOutcome?.(error, response);
          respond(error, response);
        };
        try {
          if (refusal !== undefined) throw refusal;
          this.#check(path, request, call);
          if (!access.needsCatchUp(path, request, call)) return method.handle(request, call, finish);
          const copy = new Uint8Array(request);
          catchUp.wait(copy.length, (catchUpError) => {
            if (catchUpError !== null) return refuse(finish, catchUpError);
            try {
              if (call.cancelled && !KEY_WRITES.has(path)) throw etcdErrors.requestCanceled();
              access.check(path, copy, call);
              method.handle(copy, call, finish);
            } catch (error) {
              refuse(finish, error);
            }
          });
        } catch (error) {
          refuse(finish, error);
        }
      };
      if (jwt === null) return { kind: "unary", path, handle: serve };
      const handle = (request: Uint8Array, call: Call, respond: Respond): void => {
        if (jwt.bindCached(call)) return serve(request, call, respond);
        const copy = new Uint8Array(request);
        jwt.verify(call, {
          resolve: () => serve(copy, call, respond),
          reject: (error) => serve(copy, call, respond, errorFor(error)),
        });
      };
      return { kind: "unary", path, handle };
    }
    const serveStream = (stream: InterceptedStream, request: Uint8Array | null, refusal?: QuorateError): void => {
      if (refusal === undefined && startupQueue?.holds(path) === true) {
        const held = request && new Uint8Array(request);
        if (kind === "bidi") stream.hold();
        return startupQueue.add(path, stream, held?.length ?? 0, (error) => serveStream(stream, held, error));
      }
      if (request !== null) stream.recordOutcome = audit?.begin(stream, request);
      try {
        if (refusal !== undefined) throw refusal;
        if (stream.cancelled) throw etcdErrors.requestCanceled();
        this.#check(path, request, stream);
        if (method.kind === "bidi") method.handle(stream);
        else method.handle(request as Uint8Array, stream);
      } catch (thrown) {
        const cause = errorFor(thrown);
        const error = this.#streamError(path, cause);
        if (request === null) audit?.record(stream, {}, error);
        else stream.recordOutcome?.(error);
        if (error === cause) stream.end(error);
        else {
          stream.hold();
          return void this.#options.clock.after(WATCH_REFUSAL_DELAY_MS, () => {
            stream.end(error);
            stream.release();
          });
        }
      }
      stream.release();
    };
    const open = (call: BidiCall, request: Uint8Array | null): void => {
      const startedAt = meter.started(call);
      if (request !== null) meter.received(request);
      const stream = new InterceptedStream(call, meter, (status) => {
        this.#streams.remove(stream);
        this.#openStreams -= 1;
        meter.handled(status, startedAt);
      });
      this.#streams.push(stream);
      this.#openStreams += 1;
      if (jwt === null || jwt.bindCached(stream)) return serveStream(stream, request);
      const copy = request && new Uint8Array(request);
      if (kind === "bidi") stream.hold();
      jwt.verify(stream, {
        resolve: () => serveStream(stream, copy),
        reject: (error) => serveStream(stream, copy, errorFor(error)),
      });
    };
    if (method.kind === "bidi") return { kind: "bidi", path, handle: (call) => open(call, null) };
    return { kind: "serverStream", path, handle: (request, call) => open(call as BidiCall, request) };
  }

  /** Ends all streams with `server stopped`. Called when the member stops. */
  close(): void {
    this.#unsubscribe();
    this.#noLeaderTimer?.cancel();
    this.#endStreams(etcdErrors.serverStopped, () => true);
    this.#options.startupQueue?.close();
  }

  #endStreams(error: () => QuorateError, selects: (stream: InterceptedStream) => boolean): void {
    const selected: InterceptedStream[] = [];
    for (let stream = this.#streams.first; stream !== null; stream = stream.next) {
      if (selects(stream)) selected.push(stream);
    }
    for (const stream of selected) stream.end(this.#streamError(stream.path, error()));
  }

  #streamError(path: string, error: QuorateError): QuorateError {
    if (path !== WATCH || error.code !== "NO_LEADER" || this.#options.startupQueue?.isStarting !== true) return error;
    return new QuorateError("UNAVAILABLE", GrpcStatus.unavailable, MEMBER_STARTING, { retryable: true });
  }

  #check(path: string, request: Uint8Array | null, call: Call): void {
    const { view, access } = this.#options;
    if (view.isLearner && !isServedByLearner(path, request)) throw etcdErrors.notSupportedForLearner();
    if (!view.hasLeader && call.metadata("hasleader") === "true") throw etcdErrors.noLeader();
    access.check(path, request, call);
  }

  #updateNoLeaderTimer(): void {
    const { view, clock, electionTimeoutMs } = this.#options;
    if (view.hasLeader) {
      this.#noLeaderTimer?.cancel();
      this.#noLeaderTimer = null;
    } else {
      this.#noLeaderTimer ??= clock.after(3 * electionTimeoutMs, () => {
        this.#endStreams(etcdErrors.noLeader, (stream) => stream.metadata("hasleader") === "true");
      });
    }
  }
}

function isServedByLearner(path: string, request: Uint8Array | null): boolean {
  if (LEARNER_METHODS.has(path)) return true;
  return path === RANGE && request !== null && decodeRangeRequest(request).serializable;
}
