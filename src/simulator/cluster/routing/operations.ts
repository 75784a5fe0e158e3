/**
 * The workload of `partitions.call()` and `run()`. Each client owns partitions, hands them over now and then, and calls
 * the owners of a few keys. Owners lose responses, redirect callers to a closed port, and overrun handovers.
 */
import type { OwnedPartition } from "../../../client/coordination/partitions/handler.ts";
import type { PartitionOwner, Partitions } from "../../../client/coordination/partitions/partitions.ts";
import { GrpcStatus, hasCode, QuorateError } from "../../../errors.ts";
import type { ClientContext } from "../recipes/client-context.ts";
import { type CallbackRun, PARTITIONS_NAME, type RoutedCallRecord, routingHistoryOf, STATE_PREFIX } from "./history.ts";
import { request, serve } from "./transport.ts";

type Response = "stored" | "failed" | "misdirected" | "redirected";

const PORT = 8_080;
const CLOSED_PORT = 8_081;
const PARTITIONS = 4;
const KEYS = 6;
const HAND_OVER_MS = 300;
const MAX_UPTIME_MS = 6_000;
const CONCURRENT_CALLS = 3;
/** The probability of each fault that an owner injects into a call. */
const FAULT_PROBABILITY = 0.06;

function roomsOf({ quorate }: ClientContext): Partitions {
  return quorate.partitions(PARTITIONS_NAME, { count: PARTITIONS, handOverMs: HAND_OVER_MS });
}

/** Completes only if a call was acknowledged, so that the liveness check requires one. */
export async function callOwners(ctx: ClientContext): Promise<void> {
  const outcomes = await Promise.all(Array.from({ length: CONCURRENT_CALLS }, () => callOwner(ctx)));
  if (!outcomes.includes("stored")) throw new QuorateError("UNAVAILABLE", GrpcStatus.unavailable, outcomes.join());
}

async function callOwner(ctx: ClientContext): Promise<string> {
  const { random, incarnation } = ctx;
  const call: RoutedCallRecord = { key: `k${random.below(KEYS)}`, idempotent: random.bernoulli(0.3), failures: [] };
  const index = routingHistoryOf(ctx.shared).calls.push(call) - 1;
  const send = async ({ value }: PartitionOwner, signal: AbortSignal): Promise<string> => {
    const host = value.slice(0, value.indexOf(":"));
    const response = await request(incarnation.network, { host, port: PORT }, `${index}`, signal);
    if (response === "misdirected") throw new QuorateError("NOT_OWNER", GrpcStatus.unavailable, "status 421");
    return response === "redirected"
      ? await request(incarnation.network, { host, port: CLOSED_PORT }, "", signal)
      : response;
  };
  const noteFailure = (error: unknown, signal: AbortSignal): never => {
    const { code, port } = (signal.aborted ? signal.reason : error) as { code: string; port?: number };
    call.failures.push(port === CLOSED_PORT ? "redirect" : code);
    throw error;
  };
  try {
    call.outcome = await roomsOf(ctx).call(
      call.key,
      (owner, { signal }) => send(owner, signal).catch((error: unknown) => noteFailure(error, signal)),
      { ...ctx.callOptions(), idempotent: call.idempotent },
    );
  } catch (error) {
    const isOfTransport = typeof error === "object" && error !== null && "syscall" in error;
    if (!isOfTransport && !hasCode(error, "NO_INSTANCE", "ABORTED", "OUTCOME_UNKNOWN")) throw error;
    call.outcome = (error as QuorateError).code;
  }
  return call.outcome;
}

/** Serves calls, and owns partitions. While faults last, it stops and starts `own()` as a deploy would. */
export async function ownPartitions(ctx: ClientContext): Promise<void> {
  const { incarnation, shared } = ctx;
  const running = new Set<string>();
  await serve(incarnation.network, PORT, (text) => respond(ctx, Number(text), running));
  while (!ctx.stopping.aborted) {
    const deploy = new AbortController();
    void ctx.sleep(MAX_UPTIME_MS).then(() => shared.faultsEnded || deploy.abort());
    const options = {
      value: `${incarnation.machine.host}:${PORT}`,
      signal: AbortSignal.any([deploy.signal, ctx.stopping]),
    };
    await roomsOf(ctx).own(() => undefined, options);
    await ctx.sleep(shared.plan.thinkMs);
  }
}

async function respond(ctx: ClientContext, call: number, running: Set<string>): Promise<Response | null> {
  const { calls, runs } = routingHistoryOf(ctx.shared);
  const { key } = calls[call] as RoutedCallRecord;
  const isFaulty = (): boolean => !ctx.shared.faultsEnded && ctx.random.bernoulli(FAULT_PROBABILITY);
  const store = async ({ partition, hold }: OwnedPartition): Promise<Response> => {
    const owner = ctx.incarnation.name;
    const run: CallbackRun = { call, key, owner, partition, fence: Number(hold.fence), overlaps: running.has(key) };
    const index = runs.push(run) - 1;
    running.add(key);
    try {
      await ctx.sleep(isFaulty() ? 5 * HAND_OVER_MS : ctx.shared.plan.holdMs);
      await ctx.quorate.kv.put(STATE_PREFIX + key, `${index}`, { lock: hold });
      return "stored";
    } catch (error) {
      if (!(error instanceof QuorateError)) throw error;
      run.error = error.code;
      return "failed";
    } finally {
      running.delete(key);
    }
  };
  try {
    const response = await roomsOf(ctx).run(key, store);
    if (isFaulty()) return null;
    return isFaulty() ? "redirected" : response;
  } catch (error) {
    if (!hasCode(error, "NOT_OWNER")) ctx.shared.reportUnexpected(ctx.incarnation, "partitions.run", error);
    return "misdirected";
  }
}
