/**
 * Separates members whose committed histories conflict, as after a majority's disks were rolled back.
 *
 * A member reports its marks in the first frame of each link, and at each new milestone. Two members that conflict drop
 * each other's other frames, so neither can vote for, depose or replicate to the other. A conflict does not show which of
 * them has the cluster's history. A member therefore stops only when a leader with a confirmed quorum tells it to.
 */
import type { MemberId, Scheduled } from "../../environment.ts";
import type { Effects } from "../consensus/engine.ts";
import { FrameKind } from "../peers/transport.ts";
import { wrongDirectory } from "../persistence/errors.ts";
import { HistoryMarks, isMarkList, type Mark } from "./history-marks.ts";
import type { Replica } from "./interface.ts";
import { joinAdvice } from "./join-advice.ts";
import type { ReplicaOptions } from "./options.ts";
import { decodeNotification, encodeNotification, Operation } from "./peer-rpc.ts";

const RETRY_MS = 250;
const LOG_INTERVAL_MS = 60_000;
const CAUSE = "as after members were restored from volume snapshots or copies of different times";

interface Report {
  readonly marks: readonly Mark[];
  /** The index of the conflict that the sender has found, or 0. */
  readonly conflict: number;
  /**
   * Set by a leader that has confirmed its quorum since it learned of the conflict. It repeats the receiver's marks, so
   * that it does not stop a member that has restarted with other data.
   */
  readonly excludes: unknown;
  readonly bootstrapId: unknown;
}

/** Outlasts connections, because each direction has its own, and a peer reports only when its own comes up. */
interface Link {
  readonly peer: MemberId;
  marks: readonly Mark[];
  sentMarks: readonly Mark[];
  /** The index of the conflict that this member has found, and that the peer has reported. 0 for none. */
  found: number;
  reported: number;
  isConfirming: boolean;
  logAt: number;
}

export class HistoryCheck {
  readonly #replica: Pick<Replica, "linearize">;
  readonly #options: ReplicaOptions;
  readonly #failed: (error: Error) => void;
  readonly #marks: HistoryMarks;
  readonly #links = new Map<MemberId, Link>();
  #timer: Scheduled | null = null;

  constructor(replica: Pick<Replica, "linearize">, options: ReplicaOptions, failed: (error: Error) => void) {
    this.#replica = replica;
    this.#options = options;
    this.#failed = failed;
    this.#marks = new HistoryMarks(options.engine, options.snapshot);
  }

  linkUp(peer: MemberId): void {
    this.#send(this.#linkTo(peer));
    this.#handleConflicts();
  }

  stop(): void {
    this.#links.clear();
    this.#timer?.cancel();
  }

  /** Must be called before the effects' messages are sent, so that a peer compares a commit before it acts on it. */
  effects({ installSnapshot, committed }: Effects): void {
    let hasMilestone = installSnapshot !== null;
    if (installSnapshot !== null) this.#marks.reset(installSnapshot);
    for (const entry of committed) if (this.#marks.add(entry)) hasMilestone = true;
    if (!hasMilestone) return;
    for (const link of this.#links.values()) {
      if (this.#options.transport.link(link.peer) === null) this.#links.delete(link.peer);
      link.found = this.#marks.conflictWith(link.marks);
      this.#send(link);
    }
    this.#handleConflicts();
  }

  /** Returns true if the frame is a report, or must be dropped because its sender conflicts with this member. */
  consumes(from: MemberId, kind: FrameKind, payload: Uint8Array): boolean {
    const report = kind === FrameKind.response ? decodeNotification(Operation.history, payload) : null;
    if (report === null) return this.conflictsWith(from);
    const { marks, conflict, excludes, bootstrapId } = report as Record<keyof Report, unknown>;
    if (isMarkList(marks) && typeof conflict === "number")
      this.#receive(this.#linkTo(from), { marks, conflict, excludes, bootstrapId });
    return true;
  }

  conflictsWith(peer: MemberId): boolean {
    const link = this.#links.get(peer);
    return link !== undefined && conflictOf(link) !== 0;
  }

  #linkTo(peer: MemberId): Link {
    let link = this.#links.get(peer);
    if (link === undefined) {
      link = { peer, marks: [], sentMarks: [], found: 0, reported: 0, isConfirming: false, logAt: 0 };
      this.#links.set(peer, link);
    }
    return link;
  }

  get #bootstrapId(): string {
    return String(this.#options.bootstrapId?.() ?? 0n);
  }

  #isConnected({ peer }: Link): boolean {
    return this.#options.transport.link(peer)?.connected === true;
  }

  #receive(link: Link, { marks, conflict, excludes, bootstrapId }: Report): void {
    const before = link.found;
    link.marks = marks;
    link.reported = conflict;
    link.found = this.#marks.conflictWith(marks);
    // A cluster that was bootstrapped a second time has no authority over this member. The transport separates them.
    const isSameCluster = ["0", bootstrapId].includes(this.#bootstrapId);
    if (isSameCluster && conflictOf(link) !== 0 && JSON.stringify(excludes) === JSON.stringify(link.sentMarks))
      return this.#failed(exclusionError(this.#options.memberId, link));
    if (link.found !== before) {
      this.#send(link);
      this.#options.transport.flush();
    }
    this.#handleConflicts();
  }

  #send(link: Link, excludes: readonly Mark[] | null = null): void {
    if (!this.#isConnected(link)) return;
    const { transport, group } = this.#options;
    link.sentMarks = this.#marks.list();
    const report: Report = { marks: link.sentMarks, conflict: link.found, excludes, bootstrapId: this.#bootstrapId };
    transport.send(link.peer, group, FrameKind.response, [encodeNotification(Operation.history, report)], false);
  }

  #handleConflicts(): void {
    const { clock, logger } = this.#options.environment;
    for (const link of this.#links.values()) {
      if (conflictOf(link) === 0 || !this.#isConnected(link)) continue;
      if (clock.now() >= link.logAt) {
        link.logAt = clock.now() + LOG_INTERVAL_MS;
        logger.error({ peer: link.peer.toString(16) }, conflictMessage(link));
      }
      this.#excludeIfLeader(link);
      this.#timer ??= clock.after(RETRY_MS, () => {
        this.#timer = null;
        this.#handleConflicts();
      });
    }
  }

  #excludeIfLeader(link: Link): void {
    const { engine, transport } = this.#options;
    if (link.isConfirming || !engine.status.settled) return;
    link.isConfirming = true;
    this.#replica.linearize((error) => {
      link.isConfirming = false;
      if (error !== null || !engine.status.settled || conflictOf(link) === 0) return;
      this.#send(link, link.marks);
      transport.flush();
    });
  }
}

function conflictOf({ found, reported }: Link): number {
  return found || reported;
}

function conflictMessage(link: Link): string {
  return (
    `this member and member ${link.peer.toString(16)} have committed different entries at index ${conflictOf(link)}, ${CAUSE}. ` +
    "They ignore each other, and the one that conflicts with the leader stops. If neither stops, start the other members, " +
    "or stop all, run quorate snapshot save --data-dir on the one whose data you want, and restore every member from that file. Keep every data directory"
  );
}

function exclusionError(self: MemberId, link: Link): Error {
  return wrongDirectory(
    `this member's committed history conflicts with the cluster's at index ${conflictOf(link)} (leader ${link.peer.toString(16)}), ${CAUSE}. ` +
      "Keep its data directory, which may hold the only copy of acknowledged writes. " +
      `To keep the cluster's data, run quorate member remove ${self.toString(16)} and ${joinAdvice("start this member with a new data directory")}. ` +
      "To keep this member's data instead, run quorate snapshot save --data-dir on it, and restore every member from that file",
  );
}
