import { hasCode, type OperationContext } from "../../client/context/operation-context.ts";
import { unavailable } from "../../client/drivers/errors.ts";
import type { ApiOptions, ConsulApi } from "./api.ts";
import { assertKnownDatacenter } from "./datacenter.ts";
import { isAgentsRefusal } from "./responses.ts";

/** A request for this path needs a valid token and, unless reads are stale, a leader, but no permissions. */
const PROBE_PATH = "session/info/00000000-0000-0000-0000-000000000000";
const STAGGER_MS = 250;
const RETRY_MS = 200;
/** Patterns of permanent failures, each with its remedy. */
const REMEDIES: readonly (readonly [RegExp, string])[] = [
  [/HTTP request to an HTTPS server/, "use consuls://"],
  [/wrong version number|packet length too long/, "this port does not use TLS"],
  [/alert (bad certificate|certificate required|unknown ca)/, "check tls.cert and tls.key"],
  [/ certificate/, "check tls.ca and tls.serverName"],
  [/Parse Error/, "check that this is Consul's HTTP port"],
];

/** Resolves if Consul responds, even with a refusal. */
export async function ping(api: ConsulApi, ctx: OperationContext): Promise<void> {
  // The request is not cancelled with `ctx`, so that its timeout still triggers a failover from an unresponsive agent.
  await ctx.race(probe(api, { background: true })).catch((error: unknown) => {
    if (!hasCode(error, "AUTH_FAILED", "PERMISSION_DENIED")) throw error;
  });
}

function probe(api: ConsulApi, options: ApiOptions): Promise<unknown> {
  return api.request("GET", PROBE_PATH, { ...options, query: api.consistency });
}

/** Selects the first agent that responds. Earlier agents get a head start. `note` receives the failures so far. */
export async function selectAgent(
  api: ConsulApi,
  agents: readonly string[],
  ctx: OperationContext,
  note: (cause: unknown) => void,
): Promise<void> {
  const selected = new AbortController();
  const signal = AbortSignal.any([ctx.signal, selected.signal]);
  const failures = new Map<string, string>();
  const misconfigured = new Set<string>();
  let refusal: Error | undefined;
  const reach = async (agent: string, position: number): Promise<string> => {
    for (let pauseMs = position * STAGGER_MS; ; pauseMs = RETRY_MS) {
      await api.pause(pauseMs, { signal });
      try {
        if (api.datacenter !== undefined) await assertKnownDatacenter(api, { agent, signal });
        await probe(api, { agent, signal });
        return agent;
      } catch (error) {
        if (isAgentsRefusal(error)) refusal = error as Error;
        else if (signal.aborted || !hasCode(error, "UNAVAILABLE")) throw error;
        const { message } = error as Error;
        const remedy = REMEDIES.find(([symptom]) => symptom.test(message))?.[1];
        failures.set(agent, remedy === undefined ? message : `${message}: ${remedy}`);
        if (refusal !== undefined && failures.size === agents.length) throw refusal;
        if (remedy !== undefined) misconfigured.add(agent);
        const failure = unavailable([...failures.values()].join("; "), error);
        if (misconfigured.size === agents.length) throw failure;
        note(failure);
      }
    }
  };
  try {
    api.use(await Promise.race(agents.map(reach)));
  } finally {
    selected.abort();
  }
}
