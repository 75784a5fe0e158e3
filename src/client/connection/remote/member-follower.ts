/**
 * Implements `followMembers`: keeps the members' advertised addresses ready for `fallback.ts`, and moves the store back
 * to a given endpoint that works.
 *
 * It learns nothing until a member advertises the address at which the store has reached it. Behind a proxy, NAT or a
 * port mapping, an advertised address may be another machine, and IDs cannot show that: they derive from the
 * configuration, so two clusters can have the same ones.
 */
import type { Clock, Scheduled } from "../../../environment.ts";
import { logOf } from "../../../shared/arguments/warning.ts";
import * as methods from "../../../shared/wire/methods.ts";
import { messageOf } from "../../context/error-message.ts";
import { isRetryable, OperationContext } from "../../context/operation-context.ts";
import type { Dialler } from "../channel.ts";
import { type CallKind, type Calls, metadataOf } from "./calls.ts";
import type { ClusterIdentity } from "./cluster-identity.ts";
import { learnedDialler } from "./learned-dialler.ts";
import type { Members } from "./members.ts";
import type { RemoteLimits } from "./options.ts";
import { type MemberReport, survey } from "./probe-cluster-ids.ts";

const REFRESH_MS = 2_000;
/** The pause after a problem that only an operator can fix. */
const PROBLEM_MS = 60_000;
/** The pause between two searches for a given endpoint that works. */
const SEARCH_MS = 5_000;
/** The read is linearizable, so a member that was removed or has stopped applying cannot send an old list. */
const LIST: CallKind = { isRead: true, needsLeader: true, isCurrent: false };
/** These addresses mean the machine of whoever dials them. */
const LOCAL_HOST = /^(?:localhost|127\.[\d.]+|0\.0\.0\.0|\[::1?\]):\d+$/i;

interface ListedMember {
  readonly ID: bigint;
  readonly name: string;
  readonly clientURLs: readonly string[];
  readonly isLearner: boolean;
}

interface MemberList {
  readonly clusterId: bigint;
  readonly members: readonly ListedMember[];
  /** The member that has sent the list, and how the store reaches it. */
  readonly senderId: bigint;
  readonly dialler: Dialler;
}

export interface MemberFollowerOptions {
  readonly given: readonly Dialler[];
  /** Throws for a URL that the store must not use, such as one without TLS. */
  readonly diallerFor: (clientUrl: string) => Dialler;
  readonly calls: Calls;
  readonly members: Members;
  readonly identity: ClusterIdentity;
  readonly clock: Clock;
  readonly limits: RemoteLimits;
}

export class MemberFollower {
  readonly #options: MemberFollowerOptions;
  readonly #closing = new AbortController();
  #timer: Scheduled | null = null;
  #isRefreshing = false;
  /** The cluster that the store is known to reach directly, and whether it runs on this machine. */
  #direct: { readonly clusterId: bigint; readonly isLocal: boolean } | null = null;
  /** By cluster ID, member ID and URL. A connection stays in use only while its dialler is the same object. */
  #diallers = new Map<string, Dialler>();
  #isAway = false;
  #searchAt = Number.NEGATIVE_INFINITY;
  /** The cluster's revision at the previous refresh. */
  #revision = 0;

  constructor(options: MemberFollowerOptions) {
    this.#options = options;
  }

  /** Reads the member list after `delayMs`, and then periodically. */
  schedule(delayMs = 0): void {
    if (this.#isRefreshing || this.#closing.signal.aborted) return;
    this.#timer?.cancel();
    this.#timer = this.#options.clock.after(delayMs, () => void this.#run());
    this.#timer.deferrable?.();
  }

  close(): void {
    this.#closing.abort();
    this.#timer?.cancel();
  }

  async #run(): Promise<void> {
    // The next connection schedules a refresh.
    if (this.#options.members.state.is === "connecting") return;
    let delayMs = REFRESH_MS;
    this.#isRefreshing = true;
    try {
      await this.#refresh();
    } catch (error) {
      if (!isRetryable(error) && !this.#closing.signal.aborted) {
        this.#warn(`cannot learn the members' addresses: ${messageOf(error)}`);
        delayMs = PROBLEM_MS;
      }
    }
    this.#isRefreshing = false;
    this.schedule(delayMs);
  }

  async #refresh(): Promise<void> {
    const { given, members, identity, clock } = this.#options;
    const list = await this.#readList();
    if (this.#direct?.clusterId !== list.clusterId) await this.#checkDirect(list);
    members.learn(this.#learn(list));
    const { isLearned = false, endpoint } = list.dialler;
    if (isLearned && !this.#isAway) {
      const failed = given.map((dialler) => dialler.endpoint).join(", ");
      logOf(clock).warn(
        `followMembers: the client uses ${endpoint}, because every given endpoint has failed (${failed}): if those members were replaced, update the endpoints before this process restarts`,
        "QUORATE_FOLLOW_MEMBERS",
      );
    }
    this.#isAway = isLearned;
    if (!isLearned) members.disconnectLearned();
    else if (clock.now() >= this.#searchAt) void this.#returnToGiven(list, Math.min(this.#revision, identity.revision));
    this.#revision = identity.revision;
  }

  /** Goes through `Calls`, which logs in again if the token has ended. It does not keep the process alive. */
  async #readList(): Promise<MemberList> {
    const { calls, clock, limits } = this.#options;
    const options = { label: "member list", timeoutMs: limits.timeoutMs, signal: this.#closing.signal };
    using ctx = OperationContext.forRequest(clock, options, () => undefined);
    const { response } = await calls.attempt(LIST, ctx, async ({ channel, member }, token, timeoutMs, { signal }) => {
      const call = { timeoutMs, signal, metadata: metadataOf(token, true) };
      const { header, members } = await channel.call(methods.memberList, { linearizable: true }, call);
      const { clusterId = 0n, memberId = 0n } = header ?? {};
      return { clusterId, members, senderId: memberId, dialler: member.dialler };
    });
    return response;
  }

  /** @throws unless the list's sender advertises the address at which the store has reached it */
  async #checkDirect({ clusterId, members, senderId, dialler }: MemberList): Promise<void> {
    const { endpoint, address = endpoint } = dialler;
    const urls = members.find(({ ID }) => ID === senderId)?.clientURLs ?? [];
    // A member that has just started has not published its URLs yet.
    if (urls.length === 0 && members.some(({ ID }) => ID === senderId)) return;
    const leadsHere = async (url: string): Promise<boolean> => {
      const advertised = this.#options.diallerFor(url);
      if (advertised.endpoint === endpoint) return true;
      return ((await advertised.resolve?.()) ?? [advertised]).some((each) => each.address === address);
    };
    if (!(await Promise.all(urls.map((url) => leadsHere(url).catch(() => false)))).includes(true)) {
      throw new Error(
        `the member at ${endpoint} advertises ${urls.join(", ") || "no URL"}, as if it were behind a proxy or a port mapping: connect to an advertised URL, correct --advertise-client-urls, or remove followMembers`,
      );
    }
    this.#direct = { clusterId, isLocal: LOCAL_HOST.test(address) };
  }

  /** Returns a dialler for each usable URL of the voters, apart from the given endpoints. */
  #learn({ clusterId, members }: MemberList): readonly Dialler[] {
    const { given, diallerFor, identity, clock } = this.#options;
    if (this.#direct?.clusterId !== clusterId) return [];
    const diallers = new Map<string, Dialler>();
    for (const { ID, name, clientURLs } of members.filter(({ isLearner }) => !isLearner)) {
      const problems: string[] = [];
      for (const url of clientURLs) {
        const key = `${clusterId} ${ID} ${url}`;
        try {
          const dialler =
            this.#diallers.get(key) ?? learnedDialler(diallerFor(url), { clusterId, memberId: ID }, identity, clock);
          const isLocal = /^unix/i.test(url) || LOCAL_HOST.test(dialler.endpoint);
          if (isLocal && !this.#direct.isLocal) problems.push(`${url} is local to its machine: advertise another URL`);
          else diallers.set(key, dialler);
        } catch (error) {
          problems.push(messageOf(error));
        }
      }
      if (problems.length > 0 && problems.length === clientURLs.length)
        this.#warn(`cannot use member ${JSON.stringify(name)}: ${problems.join("; ")}`);
    }
    this.#diallers = diallers;
    return [...diallers.values()].filter(({ endpoint }) => !given.some((each) => each.endpoint === endpoint));
  }

  /**
   * Moves the store to a given endpoint where a listed voter has a leader. The revision excludes a member that is still
   * catching up, and a new cluster that was started with the same configuration.
   */
  async #returnToGiven({ clusterId, members: listed }: MemberList, minRevision: number): Promise<void> {
    const { given, members, clock, limits } = this.#options;
    const works = (report: MemberReport): boolean =>
      report.clusterId === clusterId &&
      report.hasLeader &&
      report.revision >= minRevision &&
      listed.some(({ ID, isLearner }) => ID === report.memberId && !isLearner);
    this.#searchAt = Number.POSITIVE_INFINITY;
    members.resolveNames();
    const reports = await survey(given, null, { clock, timeoutMs: limits.dialTimeoutMs, signal: this.#closing.signal });
    this.#searchAt = clock.now() + SEARCH_MS;
    const found = reports.find(works);
    if (found !== undefined) members.prefer(found.endpoint);
  }

  #warn(problem: string): void {
    logOf(this.#options.clock).warnOnce(`followMembers: the client ${problem}`, "QUORATE_FOLLOW_MEMBERS");
  }
}
