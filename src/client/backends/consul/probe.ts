import { hasCode, type OperationContext } from "../../context/operation-context.ts";
import { unavailable } from "../../drivers/errors.ts";
import type { ConsulApi } from "./api.ts";

/** A request for this path needs a leader and a valid token, but no permissions. */
const PROBE_PATH = "session/info/00000000-0000-0000-0000-000000000000";
const STAGGER_MS = 250;
const RETRY_MS = 200;
/** Patterns of permanent failures, each with its remedy. */
const REMEDIES: readonly (readonly [RegExp, string])[] = [
  [/HTTP request to an HTTPS server/, "use consuls://"],
  [/wrong version number|packet length too long/, "this port does not use TLS"],
  [/alert (bad certificate|certificate required|unknown ca)/, "check tls.cert and tls.key"],
  [/ certificate/, "check tls.ca and tls.serverName"],
  [/not a Consul agent|Parse Error/, "check that this is Consul's HTTP port"],
];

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
  const probe = async (agent: string, position: number): Promise<string> => {
    for (let pauseMs = position * STAGGER_MS; ; pauseMs = RETRY_MS) {
      await api.pause(pauseMs, { signal });
      try {
        const { index, status } = await api.request("GET", PROBE_PATH, { agent, signal });
        if (status === 200 && index > 0) return agent;
        throw unavailable(`${agent} is not a Consul agent (status ${status})`);
      } catch (error) {
        if (signal.aborted || hasCode(error, "AUTH_FAILED", "PERMISSION_DENIED")) throw error;
        const { message } = error as Error;
        const remedy = REMEDIES.find(([symptom]) => symptom.test(message))?.[1];
        failures.set(agent, remedy === undefined ? message : `${message}: ${remedy}`);
        if (remedy !== undefined) misconfigured.add(agent);
        const failure = unavailable([...failures.values()].join("; "), error);
        if (misconfigured.size === agents.length) throw failure;
        note(failure);
      }
    }
  };
  try {
    api.use(await Promise.race(agents.map(probe)));
  } finally {
    selected.abort();
  }
}
