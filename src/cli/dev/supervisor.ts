/**
 * Keeps the members of `quorate dev` running. Prints a line when the cluster is ready, when a member exits or restarts,
 * and when the leader changes.
 */
import type { MemberPlan } from "./layout.ts";
import type { MemberReport } from "./reports.ts";

/** How a member's process exited. `reason` is its last error message, or null if there was none. */
export interface MemberExit {
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
  readonly reason: string | null;
}

export interface MemberEvents {
  report(report: MemberReport): void;
  /** Called exactly once, after all other events. */
  ended(end: MemberExit): void;
}

/** A member's process. */
export interface MemberHandle {
  /** Requests a graceful shutdown. Used only when the whole cluster is stopping. */
  stop(): void;
  /** Kills the process immediately. */
  kill(): void;
}

export interface SupervisorOptions {
  readonly plans: readonly MemberPlan[];
  launch(plan: MemberPlan, events: MemberEvents): MemberHandle;
  /** Prints one line for the user. */
  print(kind: "ready" | "news" | "trouble", line: string): void;
  /** Returns the time of a monotonic clock, in milliseconds. */
  now(): number;
  /** Calls `run` once after the delay. Returns a function that cancels the timer. */
  after(delayMs: number, run: () => void): () => void;
}

const INITIAL_BACKOFF_MS = 500;
const MAX_BACKOFF_MS = 10_000;
/** The restart backoff is reset if the member ran for at least this long. */
const BACKOFF_RESET_MS = 30_000;
/** How long `stop()` waits before it kills a member. It is longer than a member's own shutdown timeout. */
const STOP_TIMEOUT_MS = 20_000;
/** The exit code of a member that could not start because of its configuration. */
const CONFIG_ERROR_EXIT_CODE = 2;

type MemberState =
  | { readonly type: "starting" | "up"; readonly handle: MemberHandle; readonly since: number }
  | { readonly type: "pausing"; readonly cancel: () => void }
  | { readonly type: "ended" };

interface SupervisedMember {
  readonly plan: MemberPlan;
  state: MemberState;
  /** The member ID in hexadecimal, or null until the member reports that it has started. */
  id: string | null;
  hasStarted: boolean;
  backoffMs: number;
}

export class Supervisor {
  readonly #options: SupervisorOptions;
  readonly #members: SupervisedMember[];
  readonly #startedAt: number;
  #ready = false;
  #leader = "0";
  #epoch = 0;
  #stopping = false;
  readonly #configError = Promise.withResolvers<string>();
  readonly #allEnded = Promise.withResolvers<void>();

  constructor(options: SupervisorOptions) {
    this.#options = options;
    this.#startedAt = options.now();
    this.#members = options.plans.map((plan) => ({
      plan,
      state: { type: "ended" },
      id: null,
      hasStarted: false,
      backoffMs: INITIAL_BACKOFF_MS,
    }));
  }

  /**
   * Resolves with the error message if a member's configuration prevents its first start. That member is not restarted.
   */
  get configError(): Promise<string> {
    return this.#configError.promise;
  }

  start(): void {
    for (const member of this.#members) this.#launch(member);
  }

  /** Asks all members to stop, and kills those that exceed the timeout. Resolves when all have exited. */
  async stop(): Promise<void> {
    this.#stopping = true;
    for (const { state } of this.#members) {
      if (state.type === "pausing") state.cancel();
      else if (state.type !== "ended") state.handle.stop();
    }
    const cancel = this.#options.after(STOP_TIMEOUT_MS, () => {
      for (const { plan, state } of this.#members) {
        if (state.type !== "starting" && state.type !== "up") continue;
        this.#options.print("trouble", `${plan.name} did not stop within ${STOP_TIMEOUT_MS / 1000} s: killing it`);
        state.handle.kill();
      }
    });
    this.#checkAllEnded();
    await this.#allEnded.promise;
    cancel();
  }

  #launch(member: SupervisedMember): void {
    const events: MemberEvents = {
      report: (report) => this.#onReport(member, report),
      ended: (end) => this.#onExit(member, end),
    };
    const since = this.#options.now();
    member.state = { type: "starting", handle: this.#options.launch(member.plan, events), since };
  }

  #onReport(member: SupervisedMember, report: MemberReport): void {
    switch (report.type) {
      case "started":
        member.id = report.memberId;
        if (member.state.type === "starting") member.state = { ...member.state, type: "up" };
        if (member.hasStarted && !this.#stopping) this.#options.print("news", `${member.plan.name} has restarted`);
        member.hasStarted = true;
        break;
      case "leadership":
        // Ignore a report with no leader or from an earlier term, such as one from a member that was down or
        // disconnected.
        if (report.leader === "0" || report.epoch < this.#epoch) return;
        if (report.leader === this.#leader && report.epoch === this.#epoch) break;
        this.#updateLeader(report.leader, report.epoch);
        break;
    }
    this.#checkReady();
  }

  #updateLeader(leader: string, epoch: number): void {
    const same = leader === this.#leader;
    this.#leader = leader;
    this.#epoch = epoch;
    if (!this.#ready || same || this.#stopping) return;
    this.#options.print("news", `${this.#nameOf(leader)} is the new leader (term ${epoch})`);
  }

  #checkReady(): void {
    if (this.#ready || this.#stopping || this.#leader === "0") return;
    if (!this.#members.every(({ state }) => state.type === "up")) return;
    this.#ready = true;
    const seconds = ((this.#options.now() - this.#startedAt) / 1000).toFixed(1);
    const count = this.#members.length;
    this.#options.print(
      "ready",
      `Ready after ${seconds} s: ${this.#nameOf(this.#leader)} leads ${count === 1 ? "alone" : `${count} members`}.`,
    );
  }

  #onExit(member: SupervisedMember, end: MemberExit): void {
    const { state, plan } = member;
    const uptimeMs = state.type === "starting" || state.type === "up" ? this.#options.now() - state.since : 0;
    member.state = { type: "ended" };
    if (this.#stopping) {
      this.#checkAllEnded();
      return;
    }
    if (end.code === CONFIG_ERROR_EXIT_CODE && !member.hasStarted) {
      this.#configError.resolve(`${plan.name}: ${end.reason ?? `invalid configuration (see ${plan.logFile})`}`);
      return;
    }
    if (uptimeMs >= BACKOFF_RESET_MS) member.backoffMs = INITIAL_BACKOFF_MS;
    const backoffMs = member.backoffMs;
    member.backoffMs = Math.min(backoffMs * 2, MAX_BACKOFF_MS);
    const how = end.signal === null ? `exited with code ${end.code ?? "unknown"}` : `was killed by ${end.signal}`;
    const why = end.reason === null ? "" : `: ${end.reason}`;
    this.#options.print("trouble", `${plan.name} ${how}${why}; restarting in ${backoffMs / 1000} s`);
    const cancel = this.#options.after(backoffMs, () => this.#launch(member));
    member.state = { type: "pausing", cancel };
  }

  #checkAllEnded(): void {
    const running = this.#members.some(({ state }) => state.type === "starting" || state.type === "up");
    if (this.#stopping && !running) this.#allEnded.resolve();
  }

  #nameOf(id: string): string {
    return this.#members.find((member) => member.id === id)?.plan.name ?? `member ${id}`;
  }
}
