/** Lists the members of a cluster with the status that each one reports. Needs no quorum and writes nothing. */
import type { Clock } from "../../../environment.ts";
import { MEMBER_STARTING } from "../../../shared/wire/etcd-errors.ts";
import * as methods from "../../../shared/wire/methods.ts";
import { messageOf } from "../../context/error-message.ts";
import type { OperationContext } from "../../context/operation-context.ts";
import type { Channel, Dialler } from "../channel.ts";
import type { QuotaStatus } from "../store.ts";
import { type Calls, metadataOf } from "./calls.ts";
import type { Credentials } from "./credentials.ts";
import type { Members } from "./members.ts";
import { identify } from "./probe-cluster-ids.ts";

/** What a member reports about itself. */
export interface MemberStatus {
  readonly version: string;
  readonly isLeader: boolean;
  readonly term: number;
  readonly revision: number;
  readonly commitIndex: number;
  readonly appliedIndex: number;
  readonly sizeBytes: number;
  /** Null if the server does not report its quota, as in etcd 3.4. */
  readonly quotaBytes: number | null;
  /** Active alarms and other problems, as the server reports them. */
  readonly errors: readonly string[];
  readonly roundTripMs: number;
}

/** A member of the cluster. */
export interface ClusterMember {
  /** The member ID, in hexadecimal. With `withoutLogin`, it can be the member's address. */
  readonly id: string;
  readonly name: string;
  readonly clientUrls: readonly string[];
  readonly isLearner: boolean;
  /** Null if this client could not get the member's status. */
  readonly status: MemberStatus | null;
  /** Why the status request failed. Null if it succeeded, or if this client had no way to contact the member. */
  readonly error: string | null;
}

/** The result of `RemoteStore.clusterStatus`. */
export interface ClusterStatus {
  /** The leader's ID according to the members in the highest term, or null if they know no leader. */
  readonly leader: string | null;
  readonly members: readonly ClusterMember[];
  /**
   * Set if the client must log in, and cannot because no member has a leader. No member then has a `status`, and those
   * without an `error` have responded. They are the members of the last call, or else the client's endpoints.
   */
  readonly withoutLogin?: true;
}

interface StatusDependencies {
  readonly calls: Calls;
  readonly members: Pick<Members, "state">;
  readonly credentials: Pick<Credentials, "token">;
  readonly clock: Clock;
  readonly diallers: readonly Dialler[];
  readonly diallerFor: ((clientUrl: string) => Dialler) | undefined;
}

const MEMBER_TIMEOUT_MS = 1_000;
const LOCAL_READ = { isRead: true, needsLeader: false, isCurrent: false };

/** @internal */
export async function readQuotaStatus(calls: Calls, ctx: OperationContext): Promise<QuotaStatus> {
  const { response } = await calls.attempt(LOCAL_READ, ctx, ({ channel }, token, timeoutMs, { signal }) =>
    channel.call(methods.status, { withEngine: true }, { timeoutMs, signal, metadata: metadataOf(token, false) }),
  );
  return {
    sizeBytes: Number(response.dbSize),
    quotaBytes: Number(response.dbSizeQuota),
    ...(response.dbSizeMemoryLimit > 0n ? { memoryLimitBytes: Number(response.dbSizeMemoryLimit) } : {}),
    isEtcd: response.engine === "",
  };
}

export class ClusterStatusReader {
  readonly #dependencies: StatusDependencies;
  #lastMembers: readonly ClusterMember[] | undefined;

  constructor(dependencies: StatusDependencies) {
    this.#dependencies = dependencies;
  }

  async read(ctx: OperationContext): Promise<ClusterStatus> {
    const { credentials, members } = this.#dependencies;
    const isDisconnected = members.state.is === "connecting" && members.state.error !== null;
    const leaderless = credentials.token === null || isDisconnected ? await ctx.race(this.#readLeaderless(ctx)) : null;
    if (leaderless !== null) return leaderless;
    const status = await readWithToken(this.#dependencies, ctx);
    this.#lastMembers = status.members;
    return status;
  }

  /** A status needs a login, and a login needs a quorum. Returns null if no login is needed, a member may have a leader, or none responds. */
  async #readLeaderless({ signal }: OperationContext): Promise<ClusterStatus | null> {
    const options = { clock: this.#dependencies.clock, timeoutMs: MEMBER_TIMEOUT_MS, signal };
    let [mayHaveLeader, needsLogin] = [false, this.#dependencies.credentials.token === null];
    const probe = async (dialler: Dialler): Promise<void> => {
      const channel = await dialler.dial(MEMBER_TIMEOUT_MS, signal);
      try {
        if ((await identify(dialler, channel, options))?.hasLeader ?? true) mayHaveLeader = true;
      } catch (error) {
        // The member has refused a status without a login, and it serves no watch until it has had a leader.
        if (!messageOf(error).endsWith(MEMBER_STARTING)) throw error;
        needsLogin = true;
      } finally {
        channel.close();
      }
    };
    const members = await Promise.all(
      (await this.#knownMembers()).map(async ({ diallers, ...member }): Promise<ClusterMember> => {
        const error = await Promise.any(diallers.map(probe)).then(
          () => null,
          ({ errors: [first] }: AggregateError) => (first === undefined ? "it has not started" : messageOf(first)),
        );
        return { ...member, status: null, error };
      }),
    );
    if (!needsLogin || mayHaveLeader || members.every(({ error }) => error !== null)) return null;
    return { leader: null, members, withoutLogin: true };
  }

  async #knownMembers(): Promise<(Omit<ClusterMember, "status" | "error"> & { diallers: readonly Dialler[] })[]> {
    const { diallers, diallerFor } = this.#dependencies;
    if (this.#lastMembers !== undefined && diallerFor !== undefined)
      return this.#lastMembers.map((member) => ({ ...member, diallers: member.clientUrls.map(diallerFor) }));
    const resolved = await Promise.all(
      diallers.map(async (dialler) => (await dialler.resolve?.().catch(() => undefined)) ?? [dialler]),
    );
    return resolved.flat().map((dialler) => {
      const { endpoint, address = endpoint } = dialler;
      return { id: address, name: address, clientUrls: [endpoint], isLearner: false, diallers: [dialler] };
    });
  }
}

async function readWithToken(
  { calls, clock, diallerFor }: StatusDependencies,
  ctx: OperationContext,
): Promise<ClusterStatus> {
  const { signal } = ctx;
  const requestStatus = async (channel: Channel, token: string, timeoutMs: number) => {
    const sentAt = clock.now();
    const response = await channel.call(methods.status, {}, { timeoutMs, signal, metadata: metadataOf(token, false) });
    return { ...response, roundTripMs: clock.now() - sentAt };
  };
  const { response: first } = await calls.attempt(LOCAL_READ, ctx, async ({ channel }, token, timeoutMs) => ({
    token,
    list: await channel.call(methods.memberList, {}, { timeoutMs, signal, metadata: metadataOf(token, false) }),
    report: await requestStatus(channel, token, timeoutMs),
  }));
  const reports = new Map([[first.report.header?.memberId, first.report]]);
  const errors = new Map<bigint, string>();
  const queryMember = async (id: bigint, url: string): Promise<void> => {
    if (reports.has(id) || diallerFor === undefined) return;
    try {
      const channel = await diallerFor(url).dial(MEMBER_TIMEOUT_MS, signal);
      const report = await requestStatus(channel, first.token, MEMBER_TIMEOUT_MS).finally(() => channel.close());
      if (report.header?.memberId === id) reports.set(id, report);
      else errors.set(id, `another member responded at ${url}: check --advertise-client-urls`);
    } catch (error) {
      errors.set(id, (error as Error).message);
    }
  };
  await Promise.all(first.list.members.flatMap(({ ID, clientURLs }) => clientURLs.map((url) => queryMember(ID, url))));

  const all = [...reports.values()];
  const term = Math.max(...all.map(({ raftTerm }) => Number(raftTerm)));
  const leader = all.find((report) => Number(report.raftTerm) === term && report.leader !== 0n)?.leader;
  const members = first.list.members.map(({ ID, name, clientURLs, isLearner }): ClusterMember => {
    const member = { id: ID.toString(16), name, clientUrls: clientURLs, isLearner };
    const report = reports.get(ID);
    if (report === undefined) return { ...member, status: null, error: errors.get(ID) ?? null };
    const status: MemberStatus = {
      version: report.version,
      isLeader: report.leader === ID,
      term: Number(report.raftTerm),
      revision: Number(report.header?.revision ?? 0),
      commitIndex: Number(report.raftIndex),
      appliedIndex: Number(report.raftAppliedIndex),
      sizeBytes: Number(report.dbSize),
      quotaBytes: report.dbSizeQuota > 0n ? Number(report.dbSizeQuota) : null,
      errors: report.errors,
      roundTripMs: report.roundTripMs,
    };
    return { ...member, status, error: null };
  });
  return { leader: leader?.toString(16) ?? null, members };
}
