/**
 * The default token type. Every member can verify a token, because the secret is replicated:
 *
 *     user . expiry . HMAC-SHA-256( secret, user, expiry, the user's password hash )
 *
 * A password change therefore invalidates the token. So does re-enabling authentication, which replaces the secret.
 */
import { timingSafeEqual } from "node:crypto";
import type { Clock } from "../../../environment.ts";
import type { AuthRegistry } from "../../state-machine/auth/auth.ts";
import { RecentCache } from "./recent-cache.ts";
import { type Claims, isRevoked, loginOf, signatureOf, type Tokens } from "./tokens.ts";

/** The default token lifetime. It is long enough that clock skew between members does not matter. */
const DEFAULT_LIFETIME_MS = 24 * 3_600_000;
const CACHED_TOKENS = 10_000;

interface Verified extends Claims {
  expiresAt: number;
}

export class SimpleTokens implements Tokens {
  readonly #clock: Pick<Clock, "wallClock">;
  readonly #idleMs: number;
  readonly #verified = new RecentCache<Verified>(CACHED_TOKENS);

  /** @param idleMs how long a token lasts after its last use on this member, or 0 for the fixed default lifetime */
  constructor(clock: Pick<Clock, "wallClock">, idleMs: number) {
    this.#clock = clock;
    this.#idleMs = idleMs;
  }

  issue(auth: AuthRegistry, user: string): Promise<string> {
    const expiresAt = this.#clock.wallClock() + (this.#idleMs || DEFAULT_LIFETIME_MS);
    const head = `${Buffer.from(user).toString("base64url")}.${Math.round(expiresAt).toString(36)}`;
    return Promise.resolve(`${head}.${signatureOf(auth, user, head)}`);
  }

  claimsOf(auth: AuthRegistry, token: string): Claims | null {
    const claims = this.#verified.get(token) ?? this.#verify(auth, token);
    if (claims === null || isRevoked(auth, claims)) return null;
    const now = this.#clock.wallClock();
    if (claims.expiresAt <= now) return null;
    if (this.#idleMs > 0) claims.expiresAt = now + this.#idleMs;
    return claims;
  }

  #verify(auth: AuthRegistry, token: string): Verified | null {
    const [name = "", expiry = ""] = token.split(".", 2);
    const user = Buffer.from(name, "base64url").toString();
    const login = loginOf(auth, user);
    // A user without a password cannot have logged in.
    if (!login.password) return null;
    const head = `${name}.${expiry}`;
    const expected = Buffer.from(`${head}.${signatureOf(auth, user, head)}`);
    const given = Buffer.from(token);
    if (given.length !== expected.length || !timingSafeEqual(given, expected)) return null;
    const claims = { user, login, expiresAt: Number.parseInt(expiry, 36) };
    this.#verified.set(token, claims);
    return claims;
  }
}
