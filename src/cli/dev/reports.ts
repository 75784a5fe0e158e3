/** A message that a member sends to its parent process, `quorate dev`, over Node's IPC channel. */
export type MemberReport =
  /** The member is serving clients. `memberId` is in hexadecimal. */
  | { readonly type: "started"; readonly memberId: string }
  /** The leader that the member knows of ("0" if none), and the member's current term. */
  | { readonly type: "leadership"; readonly leader: string; readonly epoch: number };

export type ReportToParent = (report: MemberReport) => void;

/** Validates an IPC message. Returns null if it is not a `MemberReport`. */
export function asReport(message: unknown): MemberReport | null {
  if (typeof message !== "object" || message === null || !("type" in message)) return null;
  if (message.type === "started" && "memberId" in message && typeof message.memberId === "string") {
    return { type: "started", memberId: message.memberId };
  }
  if (message.type !== "leadership" || !("leader" in message) || !("epoch" in message)) return null;
  if (typeof message.leader !== "string" || typeof message.epoch !== "number") return null;
  return { type: "leadership", leader: message.leader, epoch: message.epoch };
}

/**
 * Sent by `quorate dev` to every member on shutdown. The member stops without a leadership transfer, because its peers
 * are stopping too.
 */
export const stopAll = { type: "stopAll" } as const;

export function isStopAll(message: unknown): boolean {
  return typeof message === "object" && message !== null && "type" in message && message.type === stopAll.type;
}
