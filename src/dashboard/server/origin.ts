/** Defends against DNS rebinding (Host) and cross-site requests (Origin). Neither check authenticates a user. */
import { isIP } from "node:net";
import { HttpError, type Incoming } from "./http.ts";

/** Parses `name` or `name:port`. Returns null for anything else. */
export function parseHost(host: string, protocol = "http:"): URL | null {
  return /^([\w.-]+|\[[\da-f:.]+\])(:\d+)?$/i.test(host) ? URL.parse(`${protocol}//${host}`) : null;
}

/** Rejects a Host header that is not allowed. DNS rebinding needs a DNS name, so IP addresses are always accepted. */
export function checkHost({ host }: Incoming, allowed: readonly string[]): void {
  const name = parseHost(host)?.hostname ?? "";
  if (name === "localhost" || isIP(name.replace(/^\[|\]$/g, "")) !== 0) return;
  if (allowed.some((one) => parseHost(one)?.hostname === name)) return;
  throw notAllowed(`Host ${JSON.stringify(host)}`);
}

/**
 * Rejects cross-origin requests. Browsers send Origin with every POST. `allowed` covers reverse proxies that rewrite
 * Host.
 */
export function checkOrigin(request: Incoming, allowed: readonly string[]): void {
  const origin = request.header("origin");
  const site = request.header("sec-fetch-site") ?? "same-origin";
  if (site !== "same-origin") {
    throw new HttpError(403, "PERMISSION_DENIED", "the request came from another origin: use the dashboard's own page");
  }
  if (origin === undefined) return;
  const url = URL.parse(origin);
  if (url !== null && [request.host, ...allowed].some((one) => parseHost(one, url.protocol)?.host === url.host)) return;
  throw notAllowed(`Origin ${JSON.stringify(origin)}`);
}

function notAllowed(description: string): HttpError {
  const remedy = "if this is the dashboard's address, add it to allowedHosts (quorate ui --allowed-hosts)";
  return new HttpError(403, "PERMISSION_DENIED", `${description} is not allowed: ${remedy}`);
}
