/** Asks endpoints which cluster they belong to. No credentials are sent, since the cluster may be the wrong one. */
import type { Clock } from "../../../environment.ts";
import { GrpcStatus } from "../../../errors.ts";
import type { ResponseHeader } from "../../../shared/wire/kv.ts";
import * as methods from "../../../shared/wire/methods.ts";
import { CallFailure, type Channel, type Dialler } from "../channel.ts";
import { deadlineExceeded, unavailable } from "../no-response.ts";
import { metadataOf } from "./calls.ts";
import { watchProbe } from "./watch-probe.ts";

export interface MemberReport {
  readonly endpoint: string;
  readonly clusterId: bigint;
  readonly memberId: bigint;
  /** The member's own revision, which may lag. */
  readonly revision: number;
  readonly hasLeader: boolean;
  /** The member's term if it reports that it is the leader, otherwise undefined. */
  readonly leaderInTerm?: number | undefined;
}

export interface SurveyOptions {
  readonly clock: Clock;
  /** Timeout for each connection attempt and each request, in ms. */
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
}

/** Statuses which mean that the server is running but refuses this request. */
const REFUSALS: ReadonlySet<GrpcStatus> = new Set([
  GrpcStatus.unknown,
  GrpcStatus.invalidArgument,
  GrpcStatus.permissionDenied,
  GrpcStatus.unauthenticated,
  GrpcStatus.unimplemented,
]);

/**
 * Asks one member for its cluster ID and status. Returns null if the server does not reveal its cluster.
 * @throws CallFailure if the server does not respond
 */
export async function identify(
  { endpoint, address = endpoint }: Dialler,
  channel: Channel,
  options: SurveyOptions,
): Promise<MemberReport | null> {
  for (const query of [identifyByStatus, identifyByWatchProbe]) {
    try {
      const report = await query(channel, options);
      if (report.clusterId !== 0n) return { endpoint: address, ...report };
    } catch (error) {
      if (!(error instanceof CallFailure && REFUSALS.has(error.status))) throw error;
    }
  }
  return null;
}

type Identity = Omit<MemberReport, "endpoint">;

async function identifyByStatus(channel: Channel, { timeoutMs, signal }: SurveyOptions): Promise<Identity> {
  const { header, leader } = await channel.call(methods.status, {}, { timeoutMs, signal });
  const { clusterId = 0n, memberId = 0n, revision = 0n, raftTerm = 0n } = header ?? {};
  const leaderInTerm = leader === memberId ? Number(raftTerm) : undefined;
  return { clusterId, memberId, revision: Number(revision), hasLeader: leader !== 0n, leaderInTerm };
}

/**
 * Identifies the cluster from the header of a rejected watch request, which needs no auth token. With authentication
 * enabled, Status may require one.
 */
async function identifyByWatchProbe(channel: Channel, options: SurveyOptions): Promise<Identity> {
  try {
    return { ...(await probe(channel, true, options)), hasLeader: true };
  } catch (error) {
    if (!(error instanceof CallFailure && error.code === "NO_LEADER")) throw error;
    return { ...(await probe(channel, false, options)), hasLeader: false };
  }
}

function probe(channel: Channel, needsLeader: boolean, { clock, timeoutMs }: SurveyOptions): Promise<ResponseHeader> {
  const { promise, resolve, reject } = Promise.withResolvers<ResponseHeader>();
  const stream = channel.open(
    methods.watch,
    {
      reply: ({ header }) => resolve(header),
      ended: (error) => reject(error ?? unavailable(channel.endpoint, "the member ended the stream", true)),
    },
    metadataOf("", needsLeader),
  );
  const timer = clock.after(timeoutMs, () => reject(deadlineExceeded(channel.endpoint, true)));
  stream.send(watchProbe(1));
  return promise.finally(() => {
    timer.cancel();
    stream.cancel();
  });
}

/**
 * Identifies every address of `endpoints` over a temporary connection. Unreachable addresses are left out.
 * @param known a report that the caller already has; it comes first in the result
 * @param progress called with each new report and the number of addresses found so far
 */
export async function survey(
  endpoints: readonly Dialler[],
  known: MemberReport | null,
  options: SurveyOptions,
  progress?: (report: MemberReport, addresses: number) => Promise<void>,
): Promise<readonly MemberReport[]> {
  const reports = known === null ? [] : [known];
  let addresses = endpoints.length;
  const visit = async (dialler: Dialler): Promise<void> => {
    if (dialler.resolve !== undefined) {
      const resolved = await dialler.resolve();
      addresses += resolved.length - 1;
      await Promise.allSettled(resolved.map(visit));
    } else if (dialler.address !== known?.endpoint) {
      // Each attempt gets its own signal, because many listeners on a shared one trigger Node's leak warning.
      const signal = AbortSignal.any([options.signal]);
      const channel = await dialler.dial(options.timeoutMs, signal);
      const report = await identify(dialler, channel, { ...options, signal }).finally(() => channel.close());
      if (report === null) return;
      reports.push(report);
      await progress?.(report, addresses);
    }
  };
  await Promise.allSettled(endpoints.map(visit));
  return reports;
}
