/**
 * Carries the remaining time of leases over to a new leader, so that repeated elections do not keep an abandoned lease
 * alive. The new leader starts from full TTLs, and shortens them once its predecessor reports what remained when it
 * stepped down. Without a report, as after a crash, the full TTLs stand.
 *
 * docs/internals/requests.md shows that no lease expires early.
 */
import type { Clock, MemberId } from "../../environment.ts";
import type { QuorateError } from "../../errors.ts";
import type { LeaseId } from "../../shared/wire/kv.ts";
import type { Keyspace } from "../state-machine/keyspace.ts";
import type { Lease } from "../state-machine/leases.ts";

/** Keeps a response below the size limit of `PeerRpc`. */
const LEASES_PER_PAGE = 1_000;
/** How long a former leader keeps its report, and its successor asks for it. */
export const CARRY_OVER_MS = 60_000;
const RETRY_MS = 1_000;

export interface LeaderPorts {
  readonly keyspace: () => Keyspace;
  /** Returns the current epoch if the engine is the leader, otherwise 0. */
  readonly leaderEpoch: () => number;
  /** Calls `done` once the leadership is confirmed and this member has applied all committed entries. */
  readonly linearize: (done: (error: QuorateError | null) => void) => void;
}

export interface CarryOverPorts extends LeaderPorts {
  readonly clock: Clock;
  /** The clock of the deadlines that `keep` receives. */
  readonly leaseClock: Pick<Clock, "now">;
  /** The members that may have led the previous epoch, including this one. */
  readonly members: () => readonly MemberId[];
  /** Calls `report` on a member. */
  readonly requestReport: (member: MemberId, request: ReportRequest) => Promise<unknown>;
}

export interface ReportRequest {
  readonly epoch: number;
  readonly offset: number;
}

interface ReportPage {
  readonly leases: readonly (readonly [id: string, remainingMs: number])[];
  readonly more: boolean;
}

interface Report {
  readonly epoch: number;
  readonly keptUntil: number;
  readonly leases: readonly { readonly id: LeaseId; readonly stored: Lease | null; readonly remainingMs: number }[];
}

export class LeaseCarryOver {
  readonly #ports: CarryOverPorts;
  #report: Report | null = null;
  #appliedEpoch = 0;
  /** The epoch that precedes `#appliedEpoch` in the log, or 0 if it is unknown. */
  #previousEpoch = 0;

  constructor(ports: CarryOverPorts) {
    this.#ports = ports;
  }

  entryApplied(epoch: number): void {
    if (epoch === this.#appliedEpoch) return;
    this.#previousEpoch = this.#appliedEpoch;
    this.#appliedEpoch = epoch;
  }

  snapshotInstalled(epoch: number): void {
    this.#previousEpoch = 0;
    this.#appliedEpoch = epoch;
  }

  /** Keeps the deadlines with which this member's leadership of `epoch` has ended. */
  keep(epoch: number, deadlines: Iterable<{ readonly id: LeaseId; readonly deadline: number }>): void {
    const now = this.#ports.leaseClock.now();
    const registry = this.#ports.keyspace().leases;
    const leases = Array.from(deadlines, ({ id, deadline }) => ({
      id,
      stored: registry.get(id),
      remainingMs: Math.max(0, Math.ceil(deadline - now)),
    }));
    this.#report = { epoch, keptUntil: this.#ports.clock.now() + CARRY_OVER_MS, leases };
  }

  tick(): void {
    if (this.#report !== null && this.#ports.clock.now() >= this.#report.keptUntil) this.#report = null;
  }

  /** Returns a page of the report on `epoch`, or null if this member has none. */
  async report({ epoch, offset }: ReportRequest): Promise<ReportPage | null> {
    // After this, the member has stepped down from `epoch`, and has applied all that the new leader started from.
    await new Promise<void>((resolve, reject) => {
      this.#ports.linearize((error) => (error === null ? resolve() : reject(error)));
    });
    if (this.#report?.epoch !== epoch) return null;
    const { leases } = this.#report;
    const registry = this.#ports.keyspace().leases;
    const end = offset + LEASES_PER_PAGE;
    // An ID may have been revoked and granted again, which replaces the stored object.
    const unchanged = leases.slice(offset, end).filter(({ id, stored }) => registry.get(id) === stored);
    return {
      leases: unchanged.map(({ id, remainingMs }) => [id.toString(), remainingMs]),
      more: end < leases.length,
    };
  }

  /** Asks for the predecessor's report in the background, and passes its leases to `shorten` while leading `epoch`. */
  fetch(epoch: number, shorten: (id: LeaseId, remainingMs: number) => void): void {
    const { clock, keyspace, leaderEpoch, members, requestReport } = this.#ports;
    const previousEpoch = this.#previousEpoch;
    if (previousEpoch === 0 || keyspace().leases.size === 0) return;
    let until = clock.now() + CARRY_OVER_MS;
    const ask = async (member: MemberId): Promise<void> => {
      for (let offset = 0; leaderEpoch() === epoch && clock.now() < until;) {
        let page: unknown;
        try {
          page = await requestReport(member, { epoch: previousEpoch, offset });
        } catch {
          await new Promise<void>((resolve) => clock.after(RETRY_MS, resolve).deferrable?.());
          continue;
        }
        if (!isPage(page) || leaderEpoch() !== epoch) return;
        for (const [id, remainingMs] of page.leases) shorten(BigInt(id), remainingMs);
        if (!page.more) until = Number.NEGATIVE_INFINITY;
        offset += LEASES_PER_PAGE;
      }
    };
    for (const member of members()) void ask(member);
  }
}

function isPage(value: unknown): value is ReportPage {
  const { leases } = (value ?? {}) as Record<string, unknown>;
  const isLease = (lease: unknown): boolean =>
    Array.isArray(lease) && typeof lease[0] === "string" && /^-?\d{1,20}$/.test(lease[0]) && Number.isInteger(lease[1]);
  return Array.isArray(leases) && leases.every(isLease);
}
