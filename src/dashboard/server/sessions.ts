/** Login sessions. They are kept in memory, and the browser holds only a random token. */
import { randomBytes } from "node:crypto";
import type { Incoming } from "./http.ts";
import { parseHost } from "./origin.ts";

export const SESSION_MS: number = 8 * 3_600_000;
export const MAX_SESSIONS = 100;

export class Sessions<Value extends { close(): Promise<void> }> {
  /** Least recently used first. */
  readonly #entries = new Map<string, { readonly value: Value; readonly expiry: NodeJS.Timeout }>();

  /**
   * Starts a session and returns its token. The session closes `value` when it ends. At `MAX_SESSIONS`, the least
   * recently used session is ended first.
   */
  add(value: Value): string {
    const [oldest = ""] = this.#entries.keys();
    if (this.#entries.size >= MAX_SESSIONS) void this.end(oldest);
    const token = randomBytes(32).toString("base64url");
    this.#entries.set(token, { value, expiry: setTimeout(() => void this.end(token), SESSION_MS).unref() });
    return token;
  }

  get(token: string): Value | undefined {
    const entry = this.#entries.get(token);
    if (entry === undefined) return undefined;
    this.#entries.delete(token);
    this.#entries.set(token, entry);
    return entry.value;
  }

  /** Never rejects: the token is invalid even if closing fails. */
  async end(token: string): Promise<void> {
    const entry = this.#entries.get(token);
    this.#entries.delete(token);
    clearTimeout(entry?.expiry);
    await entry?.value.close().catch(() => undefined);
  }

  async endAll(): Promise<void> {
    await Promise.all([...this.#entries.keys()].map((token) => this.end(token)));
  }
}

/** The request's session token, or "". */
export function tokenOf(request: Incoming): string {
  return new RegExp(`(?:^|;\\s*)${cookieName(request)}=([\\w-]+)`).exec(request.header("cookie") ?? "")?.[1] ?? "";
}

/**
 * Returns a Set-Cookie value; an empty token clears the cookie. It has no Path attribute, so browsers limit the cookie
 * to `<base path>/api`.
 */
export function sessionCookie(request: Incoming, token: string): string {
  const secure = request.header("origin")?.startsWith("https:") === true ? "; Secure" : "";
  const seconds = token === "" ? 0 : SESSION_MS / 1000;
  return `${cookieName(request)}=${token}; Max-Age=${seconds}; HttpOnly; SameSite=Strict${secure}`;
}

/** Returns the session cookie's name. It includes the port, because all ports of a host share their cookies. */
function cookieName(request: Incoming): string {
  return `quorate_session${parseHost(request.host)?.port ?? ""}`;
}
