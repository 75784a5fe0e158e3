/**
 * Which member is used: one at a time, for as long as it serves, so that calls of one program see one member's view.
 *
 * The first is drawn by chance, so that many programs spread. When it is lost, or says that it has no leader, is
 * stopping or does not answer in time, the next one takes its place at once, and it is left alone for a while. If none
 * is left, endpoints are tried again with growing pauses, for as long as the store is open.
 *
 * Each address of a host name counts as a member. Names are resolved again whenever no member is usable.
 */
import type { Clock, Random, Scheduled } from "../../../environment.ts";
import type { OperationContext } from "../../context/operation-context.ts";
import type { Dialler } from "../channel.ts";
import { type EndpointReport, storeErrors } from "../errors.ts";
import type { StoreState } from "../store.ts";
import { Addresses } from "./addresses.ts";
import { type Connected, type Doubt, Member, type MemberPorts } from "./member.ts";
import type { RemoteLimits } from "./options.ts";

export interface MembersOptions {
  readonly diallers: readonly Dialler[];
  readonly clock: Clock;
  readonly random: Random;
  readonly limits: RemoteLimits;
  readonly dial: MemberPorts["dial"];
  readonly stateChanged: (state: StoreState) => void;
}

export class Members {
  readonly #options: MembersOptions;
  /** The one in use, or to be tried, is the first. */
  #order: readonly Member[] = [];
  readonly #addresses: Addresses;
  readonly #waiting = new Set<() => void>();
  #stagger: Scheduled | null = null;
  /** Becomes the member in use if the connection attempt in progress succeeds. */
  #preferred: Member | null = null;
  #moves = 0;
  #closed = false;
  #state: StoreState = { is: "connecting", error: null };

  constructor(options: MembersOptions) {
    this.#options = options;
    this.#addresses = new Addresses(options.diallers, options.clock, () => this.#changed());
  }

  get state(): StoreState {
    return this.#state;
  }

  get size(): number {
    return this.#order.length;
  }

  /** How often `prefer` has changed the member in use. */
  get moves(): number {
    return this.#moves;
  }

  /** Switches to the member at `address` once it is connected. Calls in flight and open streams are not affected. */
  prefer(address: string): void {
    const member = this.#order.find(({ dialler }) => dialler.address === address);
    if (member === undefined || member === this.#order[0]) return;
    this.#preferred = member;
    member.dial();
    this.#changed();
  }

  /** Begins to connect. */
  start(): void {
    this.#changed();
  }

  /**
   * A member to talk to: the one in use, unless it is among `without`. If nothing better can be had, one that is.
   * @throws QuorateError UNAVAILABLE instead of TIMEOUT if none was reached, else why `ctx` is over
   */
  async reach(ctx: OperationContext, without: ReadonlySet<Member> = NONE): Promise<Connected> {
    for (;;) {
      const found = this.#find(without);
      if (found !== null) return found;
      const { promise, resolve } = Promise.withResolvers<void>();
      this.#waiting.add(resolve);
      try {
        await ctx.race(promise);
      } catch (error) {
        if (ctx.reason?.code === "TIMEOUT" && ctx.lastFailure === null) {
          throw storeErrors.unavailable(ctx.what, this.reports());
        }
        throw error;
      } finally {
        this.#waiting.delete(resolve);
      }
    }
  }

  /** What there is to say of each endpoint, in the order of their use. */
  reports(): EndpointReport[] {
    // Addresses of one name that failed in the same way are reported once.
    const reports = this.#order.map(({ endpoint, error }) => ({ endpoint, error }));
    return [...new Map(reports.map((report) => [`${report.endpoint} ${report.error?.message}`, report])).values()];
  }

  /** It failed a call or a stream in a way that others may not. */
  doubt(connected: Connected, doubt: Doubt, error: Error): void {
    connected.member.doubt(connected, doubt, error);
  }

  /** It answered; `withLeader`: what only a member with a leader can. */
  answered(connected: Connected, withLeader: boolean): void {
    connected.member.proved(connected);
    if (withLeader) connected.member.trust(connected);
  }

  close(reason: Error | null): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#stagger?.cancel();
    for (const member of this.#order) member.close();
    this.#tell({ is: "closed", error: reason });
  }

  #find(without: ReadonlySet<Member>): Connected | null {
    for (const member of this.#order) {
      if (!without.has(member) && !member.isDoubted && member.connected !== null) return member.connected;
    }
    // Better to wait for a connection than to ask again who has failed, but not for one that nobody is making.
    if (this.#dialNext(without)) return null;
    const up = this.#order.filter(({ connected }) => connected !== null);
    const fresh = up.filter((member) => !without.has(member));
    const [best] = (fresh.length > 0 ? fresh : up).sort((a, b) => a.doubtedUntil - b.doubtedUntil);
    return best?.connected ?? null;
  }

  /** Sees to it that a connection is being made to a member that may be of use. False: there is none to make. */
  #dialNext(without: ReadonlySet<Member>): boolean {
    const useful = this.#order.filter((member) => !without.has(member) && member !== this.#preferred);
    if (useful.some(({ standing }) => standing.is === "dialling")) return true;
    const next = useful.find(({ standing }) => standing.is === "idle");
    if (next === undefined) return false;
    this.#dial(next);
    return true;
  }

  #dial(member: Member): void {
    this.#stagger?.cancel();
    this.#stagger = this.#options.clock.after(this.#options.limits.dialStaggerMs, () => {
      this.#stagger = null;
      if (this.#hasGood()) return;
      const idle = this.#order.find(({ standing }) => standing.is === "idle");
      if (idle !== undefined) this.#dial(idle);
    });
    member.dial();
  }

  #hasGood(): boolean {
    return this.#order.some((member) => member.connected !== null && !member.isDoubted);
  }

  /** A member came, went, or is thought of otherwise. */
  #changed(): void {
    if (this.#closed) return;
    this.#followAddresses();
    this.#moveToPreferred();
    const good = this.#order.findIndex((member) => member.connected !== null && !member.isDoubted);
    if (good > 0) this.#order = [...this.#order.slice(good), ...this.#order.slice(0, good)];
    if (good === -1) {
      this.#addresses.refresh();
      this.#dialNext(NONE);
    }
    this.#tell(this.#stateNow());
    const waiting = [...this.#waiting];
    this.#waiting.clear();
    for (const wake of waiting) wake();
  }

  #moveToPreferred(): void {
    const member = this.#preferred;
    if (member === null || member.standing.is === "dialling") return;
    this.#preferred = null;
    if (member.connected === null || member.isDoubted) return;
    this.#order = [member, ...this.#order.filter((other) => other !== member)];
    this.#moves += 1;
  }

  /** Adds a member for each new address. A member whose address is gone stays until its connection ends. */
  #followAddresses(): void {
    const { clock, random, limits, dial } = this.#options;
    const { current } = this.#addresses;
    const kept = this.#order.filter(({ dialler, connected }) => connected !== null || current.includes(dialler));
    for (const member of this.#order) if (!kept.includes(member)) member.close();
    const added = current
      .filter((dialler) => !kept.some((member) => member.dialler === dialler))
      .map((dialler) => new Member(dialler, { clock, random, limits, dial, changed: () => this.#changed() }));
    const first = added.length === 0 ? 0 : random.uint32() % added.length;
    this.#order = [...kept, ...added.slice(first), ...added.slice(0, first)];
  }

  #stateNow(): StoreState {
    const up = this.#order.filter(({ connected }) => connected !== null);
    const [inUse] = up;
    if (inUse === undefined) {
      return { is: "connecting", error: this.#order.find(({ error }) => error !== null)?.error ?? null };
    }
    const leading = up.find(({ isLeaderless }) => !isLeaderless);
    return leading === undefined
      ? { is: "leaderless", endpoint: inUse.endpoint }
      : { is: "connected", endpoint: leading.endpoint };
  }

  #tell(state: StoreState): void {
    const before = this.#state;
    this.#state = state;
    if (!isSame(before, state)) this.#options.stateChanged(state);
  }
}

const NONE: ReadonlySet<Member> = new Set();

function isSame(a: StoreState, b: StoreState): boolean {
  if (a.is === "connecting") return b.is === "connecting" && a.error?.message === b.error?.message;
  if (a.is === "closed" || b.is === "closed" || b.is === "connecting") return a.is === b.is;
  return a.is === b.is && a.endpoint === b.endpoint;
}
