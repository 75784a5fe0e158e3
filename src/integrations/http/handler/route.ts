/** How requests reach an endpoint: directly, or through a forward proxy. No agent here keeps a connection. */
import { Agent } from "node:http";
import { type RequestOptions, Agent as TlsAgent } from "node:https";
import type { Socket } from "node:net";

export interface Route {
  readonly url: URL;
  readonly agent: Agent;
  /** True for HTTPS through a proxy. A proxy gets a plain HTTP request without a tunnel. */
  readonly isTunnel: boolean;
}

export interface RoutedOptions extends RequestOptions {
  /** Receives the connection to the proxy, which destroying the request leaves open until the tunnel exists. */
  readonly onTunnel?: (socket: Socket) => void;
}

class TunnelAgent extends TlsAgent {
  override createConnection(...args: Parameters<TlsAgent["createConnection"]>): Socket {
    const socket = super.createConnection(...args) as Socket;
    (args[0] as RoutedOptions).onTunnel?.(socket);
    return socket;
  }
}

const plainAgent = new Agent({ keepAlive: false });
/** Resumes TLS sessions. */
const tlsAgent = new TlsAgent({ keepAlive: false });

export function routeTo(url: URL, proxy: string | undefined): Route {
  const isTls = url.protocol === "https:";
  if (proxy === undefined) return { url, agent: isTls ? tlsAgent : plainAgent, isTunnel: false };
  const options = { keepAlive: false, proxyEnv: { http_proxy: proxy, https_proxy: proxy } };
  return { url, agent: isTls ? new TunnelAgent(options) : new Agent(options), isTunnel: isTls };
}
