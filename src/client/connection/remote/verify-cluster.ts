/**
 * Checks the cluster behind a new connection before any request is sent over it.
 *
 * - At startup, all addresses are asked for their cluster ID. If two IDs differ, the store is closed: clients that
 *   share the endpoint list could otherwise choose different clusters and hold the same lock.
 * - Later, a member of another cluster is rejected while the store's own cluster exists. Once that cluster is gone, the
 *   other one is accepted as its replacement, unless both were seen with a leader at the same time.
 */
import type { Clock } from "../../../environment.ts";
import type { QuorateError } from "../../../errors.ts";
import type { Channel, Dialler } from "../channel.ts";
import { clusterMismatch } from "../cluster-change.ts";
import { CheckedChannel } from "./checked-channel.ts";
import type { ClusterIdentity } from "./cluster-identity.ts";
import type { Credentials } from "./credentials.ts";
import type { RemoteLimits } from "./options.ts";
import { identify, type MemberReport, type SurveyOptions, survey } from "./probe-cluster-ids.ts";

/** How long the startup check waits for the remaining addresses once a majority has reported the same cluster. */
const STRAGGLER_MS = 50;

export interface ClusterVerifierOptions {
  readonly diallers: readonly Dialler[];
  /** Returns the addresses that `followMembers` has learned, where the store's cluster may still exist. */
  readonly learned: () => readonly Dialler[];
  readonly identity: ClusterIdentity;
  readonly credentials: Credentials;
  readonly clock: Clock;
  readonly limits: RemoteLimits;
  /** Called if the endpoints belong to different clusters, so that the store cannot tell which one is intended. */
  readonly onClusterMismatch: (error: QuorateError) => void;
  /** Starts a linearizable read, which distinguishes a lagging member from a restored cluster. */
  readonly checkRevision: () => void;
}

export class ClusterVerifier {
  readonly #options: ClusterVerifierOptions;
  readonly #closing = new AbortController();
  /**
   * The IDs of clusters that had a leader at the same time as the store's cluster, each with its `CLUSTER_MISMATCH`
   * error.
   */
  readonly #foreignClusters = new Map<bigint, QuorateError>();
  #firstSurvey: Promise<void> | null = null;
  /** The member that reported itself as the leader during the startup check, or null. */
  #firstLeader: MemberReport | null = null;

  constructor(options: ClusterVerifierOptions) {
    this.#options = options;
  }

  /** Connects like `Dialler.dial`, and verifies the member's cluster before returning the channel. */
  async dial(dialler: Dialler, signal: AbortSignal): Promise<Channel> {
    const { identity, credentials, limits } = this.#options;
    const channel = await dialler.dial(limits.dialTimeoutMs, signal);
    try {
      const identifyMember = (): Promise<MemberReport | null> =>
        identify(dialler, channel, this.#surveyOptions(signal));
      const report = this.#needsCheck(dialler) ? await identifyMember() : null;
      if (report !== null) {
        if (identity.id === 0n) this.#firstSurvey ??= this.#surveyFirst(report, identifyMember);
        await this.#firstSurvey;
        await this.#admit(report);
      }
      return new CheckedChannel(channel, identity, credentials, report !== null);
    } catch (error) {
      channel.close();
      throw error;
    }
  }

  /** Returns the address of the leader of `term` or a later term, or null if no endpoint reports being that leader. */
  async findLeader(term: number): Promise<string | null> {
    const { diallers, identity } = this.#options;
    const leads = ({ clusterId, leaderInTerm = -1 }: MemberReport): boolean =>
      clusterId === identity.id && leaderInTerm >= term;
    if (this.#firstLeader !== null && leads(this.#firstLeader)) return this.#firstLeader.endpoint;
    return (await survey(diallers, null, this.#surveyOptions(this.#closing.signal))).find(leads)?.endpoint ?? null;
  }

  close(): void {
    this.#closing.abort();
  }

  #needsCheck({ address, resolve }: Dialler): boolean {
    const { diallers, identity } = this.#options;
    if (address === undefined && resolve === undefined) return false;
    // The first connection to the only address needs no check, because there is no other cluster ID to compare with.
    return identity.id !== 0n || diallers.length > 1 || diallers[0]?.resolve !== undefined;
  }

  async #admit(report: MemberReport): Promise<void> {
    const { identity, credentials, checkRevision } = this.#options;
    if (identity.isOther(report.clusterId)) await this.#assertReplacement(report);
    const isReconnection = identity.revision > 0;
    // A member without a leader may be left over from before a restore.
    identity.observe(report.clusterId, report.hasLeader ? report.revision : 0);
    // If the store has credentials, the read also checks that its auth token is still valid.
    if (isReconnection && (report.revision < identity.revision || credentials.hasUser)) checkRevision();
  }

  /**
   * Runs the startup check, which compares the cluster of every address with that of `first`. Resolves when all
   * addresses have responded or failed, `STRAGGLER_MS` after a majority agrees, or after half of `dialTimeoutMs`.
   * Addresses that respond later are still compared.
   */
  async #surveyFirst(first: MemberReport, identifyAgain: () => Promise<MemberReport | null>): Promise<void> {
    const { diallers, clock, limits, onClusterMismatch } = this.#options;
    const { promise: enough, resolve } = Promise.withResolvers<void>();
    const timers = [clock.after(limits.dialTimeoutMs / 2, resolve)];
    let agreeing = 1;
    if (first.leaderInTerm !== undefined) this.#firstLeader = first;
    const complete = survey(diallers, first, this.#surveyOptions(this.#closing.signal), async (report, addresses) => {
      if (report.leaderInTerm !== undefined) this.#firstLeader = report;
      const isOther =
        report.clusterId !== first.clusterId ||
        (report.memberId === first.memberId && isDuplicate(first, report, await identifyAgain()));
      if (isOther) onClusterMismatch(clusterMismatch([first, report]));
      else if (++agreeing > addresses / 2) timers.push(clock.after(STRAGGLER_MS, resolve));
    });
    await Promise.race([complete, enough]);
    for (const timer of timers) timer.cancel();
  }

  /** @throws QuorateError CLUSTER_MISMATCH unless the candidate's cluster has replaced the store's cluster */
  async #assertReplacement(candidate: MemberReport): Promise<void> {
    const { diallers, learned, identity } = this.#options;
    const refusal = this.#foreignClusters.get(candidate.clusterId);
    if (refusal !== undefined) throw refusal;
    const reports = await survey([...diallers, ...learned()], candidate, this.#surveyOptions(this.#closing.signal));
    const others = reports.filter(({ clusterId }) => clusterId !== candidate.clusterId);
    const working = others.filter(({ hasLeader }) => hasLeader);
    // Members without a leader may be holding an election. They are treated as remnants of the old cluster only if they
    // are a minority.
    if (working.length === 0 && others.length < reports.length / 2) return;
    const error = clusterMismatch(reports);
    if (candidate.hasLeader && working.some(({ clusterId }) => clusterId === identity.id)) {
      this.#foreignClusters.set(candidate.clusterId, error);
    }
    throw error;
  }

  #surveyOptions(signal: AbortSignal): SurveyOptions {
    return { clock: this.#options.clock, timeoutMs: this.#options.limits.dialTimeoutMs, signal };
  }
}

/**
 * Returns true if two separate servers have the same member ID. IDs are derived from the configuration, so this happens
 * when each is started with the defaults. A single member with two addresses would report revisions that never
 * decrease, because `between` was requested after `before` and before `after`.
 */
function isDuplicate(before: MemberReport, between: MemberReport, after: MemberReport | null): boolean {
  return (
    after?.memberId === between.memberId && (between.revision < before.revision || between.revision > after.revision)
  );
}
