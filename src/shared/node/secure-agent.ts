/** An HTTPS agent whose certificates can change. Node's own copies its options once. */
import { Agent, type AgentOptions } from "node:https";
import type { SecureContext } from "node:tls";

export interface SecureAgentOptions extends AgentOptions {
  /** Replaces `secureContext` for each new connection. */
  readonly currentContext?: () => SecureContext;
}

export function secureAgent({ currentContext, ...options }: SecureAgentOptions): Agent {
  const agent = new Agent(options);
  if (currentContext === undefined) return agent;
  const connect = agent.createConnection.bind(agent);
  agent.createConnection = (settings, callback) => {
    const current = { ...settings, secureContext: currentContext() };
    return connect(current, callback);
  };
  return agent;
}
