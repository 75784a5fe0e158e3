/** Holds each call, in order of arrival, until the member's start has reached a stage in which it can answer. */
import type { Clock } from "../../environment.ts";
import type { QuorateError } from "../../errors.ts";
import { etcdErrors } from "../../shared/wire/etcd-errors.ts";
import type { ClusterView } from "./cluster-view.ts";
import type { Call } from "./grpc-listener.ts";
import type { Need, Startup } from "./startup.ts";

export interface StartupQueueOptions {
  readonly startup: Pick<Startup, "stage" | "allows" | "onProgress">;
  readonly view: Pick<ClusterView, "hasLeader">;
  readonly clock: Pick<Clock, "now">;
  readonly timeoutMs: number;
  readonly maxBytes: number;
}

interface WaitingCall {
  readonly path: string;
  readonly call: Call;
  readonly bytes: number;
  readonly deadline: number;
  readonly resume: (refusal?: QuorateError) => void;
}

const MAX_WAITING_CALLS = 50_000;
/** A method that is not listed needs "data". Null marks those whose responses do not come from the applied state. */
const NEEDS: ReadonlyMap<string, Need | null> = new Map([
  ["/grpc.health.v1.Health/Check", null],
  ["/grpc.health.v1.Health/List", null],
  ["/grpc.health.v1.Health/Watch", null],
  ["/etcdserverpb.Maintenance/Status", "progress"],
  // Without a quorum, the service rebuilds the state from the whole log, or refuses.
  ["/etcdserverpb.Maintenance/Snapshot", "progress"],
  ["/etcdserverpb.Cluster/MemberList", "members"],
]);
const TIMEOUTS_MS: ReadonlyMap<string, number> = new Map([
  // Some clients would not reopen a watch.
  ["/etcdserverpb.Watch/Watch", Number.POSITIVE_INFINITY],
  // The client must reach another member before its lease expires.
  ["/etcdserverpb.Lease/LeaseKeepAlive", 300],
]);

export class StartupQueue {
  readonly #options: StartupQueueOptions;
  readonly #waiting = new Set<WaitingCall>();
  #bytes = 0;
  #isClosed = false;

  constructor(options: StartupQueueOptions) {
    this.#options = options;
    options.startup.onProgress(() => this.#releaseDue());
  }

  /** True until the member has caught up with a leader for the first time. */
  get isStarting(): boolean {
    return this.#options.startup.stage !== "current";
  }

  /** Whether a call of this method has to wait. */
  holds(path: string): boolean {
    const { startup } = this.#options;
    if (startup.stage === "current") return false;
    const need = NEEDS.get(path);
    return need !== null && !startup.allows(need ?? "data");
  }

  /** Calls `resume` exactly once: without an argument if the call may be served, or else with the error to send. */
  add(path: string, call: Call, bytes: number, resume: WaitingCall["resume"]): void {
    const { view, clock, timeoutMs, maxBytes } = this.#options;
    const { size } = this.#waiting;
    if (this.#isClosed) return resume(etcdErrors.serverStopped());
    if (!view.hasLeader && call.metadata("hasleader") === "true") return resume(etcdErrors.noLeader());
    if (size >= MAX_WAITING_CALLS || (size > 0 && this.#bytes + bytes > maxBytes))
      return resume(etcdErrors.tooManyRequests());
    const deadline = clock.now() + (TIMEOUTS_MS.get(path) ?? timeoutMs);
    this.#waiting.add({ path, call, bytes, deadline, resume });
    this.#bytes += bytes;
  }

  close(): void {
    this.#isClosed = true;
    for (const waiting of this.#waiting) this.#release(waiting, etcdErrors.serverStopped());
  }

  #releaseDue(): void {
    const { view, clock } = this.#options;
    const now = clock.now();
    for (const waiting of this.#waiting) {
      if (waiting.call.cancelled) this.#release(waiting, etcdErrors.requestCanceled());
      else if (!this.holds(waiting.path)) this.#release(waiting);
      else if (now >= waiting.deadline)
        this.#release(waiting, view.hasLeader ? etcdErrors.timeout() : etcdErrors.noLeader());
    }
  }

  #release(waiting: WaitingCall, refusal?: QuorateError): void {
    this.#waiting.delete(waiting);
    this.#bytes -= waiting.bytes;
    waiting.resume(refusal);
  }
}
