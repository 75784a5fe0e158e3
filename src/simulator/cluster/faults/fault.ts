/**
 * The faults of a run as data. They are generated before the run starts, so they can be printed, replayed, and removed
 * one by one to shrink a failure.
 */

/** The member to target: a zero-based slot, or a role that is resolved when the fault starts. */
export type Target = number | "leader" | "follower";

/** One scheduled fault. The meaning of `amount` depends on the kind: see `faultKinds`. */
export interface Fault {
  readonly kind: FaultKind;
  /** The start time, in ms of simulator time since the run began. */
  readonly at: number;
  /** The duration, or 0 for an instantaneous fault. */
  readonly forMs: number;
  readonly target: Target;
  /**
   * The slot of the second member, for faults that involve two. Partitions use `amount` instead: bit n gives the side
   * of slot n.
   */
  readonly other: number;
  readonly amount: number;
}

/** A human-readable description of each kind of fault. Users pass the names to `--faults`, so they must not change. */
export const faultKinds = {
  partition: "the network splits in two, dropping all traffic between the sides",
  oneWayPartition: "traffic from the target's side of a partition is dropped; the reverse direction works",
  isolate: "the target is partitioned from all other members",
  cutLink: "traffic from the target to one peer is dropped",
  flapping: "the target is disconnected and reconnected every `amount` ms",
  slowLink: "latency between the target and one peer is up to `amount` ms",
  cloggedLink: "bandwidth between the target and one peer is limited to `amount` bytes/ms",
  resetLinks: "the target's connections are reset",
  forgottenLinks: "the target's connections, and those opened soon after, silently drop all traffic",
  mangle: "consensus messages are dropped, duplicated and delayed, each with probability `amount`",
  clientCut: "the target is partitioned from clients",
  kill: "the target gets SIGKILL and restarts after `forMs`",
  crash: "the target loses power and restarts after `forMs`; unsynced writes are lost or torn",
  crashAll: "all members lose power at once",
  crashLoop: "the target is killed shortly after every restart",
  stop: "the target gets SIGTERM and restarts after `forMs`",
  pause: "the target is paused (SIGSTOP)",
  migrate:
    "VM migration: the target is paused, and its network returns `amount` ms after it resumes (of five or more members, one stays connected)",
  slowDisk: "each disk operation takes up to `amount` ms",
  hangingDisk: "disk operations hang",
  fullDisk: "the disk has only `amount` bytes free",
  failingSync: "one fsync fails and drops its dirty pages; the member exits",
  bitRot: "bits flip on disk while the member is down",
  misdirectedWrite: "a disk write lands `amount` bytes from its intended offset",
  lostFile: "a log or snapshot file is deleted while the member is down",
  clockRate: "the target's clock runs at `amount` times normal speed",
  wallClock: "the target's wall clock jumps to an offset of `amount` ms",
  transfer: "leadership is transferred to the target",
  addLearner: "a member is added as a learner, started, and promoted when it is ready",
  addVoter: "a member is added as a voter and started",
  remove: "the target is removed from the cluster",
  replace: "the target loses its disk and is replaced by a new member",
} as const;
export type FaultKind = keyof typeof faultKinds;

export function describeFault({ kind, at, forMs, target, other, amount }: Fault): string {
  const facts = [`at ${at.toFixed(1)} ms`];
  if (forMs > 0) facts.push(`for ${forMs.toFixed(1)} ms`);
  facts.push(`target ${target}`);
  if (other !== 0) facts.push(`other ${other}`);
  if (amount !== 0) facts.push(`amount ${Number.isInteger(amount) ? amount : amount.toFixed(3)}`);
  return `${kind} ${facts.join(", ")}`;
}
