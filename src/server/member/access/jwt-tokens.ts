/**
 * JSON Web Tokens with etcd's claims: `username`, `revision` and `exp`. A further claim, `login`, ties a token to the
 * user's password hash and the cluster's secret, so that changing either revokes it, as with a simple token.
 *
 * Verification is asynchronous and the services are not. The interceptor therefore holds a call until its token is verified,
 * and later calls with that token hit the cache. Calls with the same token keep their order.
 */
import type { KeyObject } from "node:crypto";
import type { Clock } from "../../../environment.ts";
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { type AuthRegistry, isUserName } from "../../state-machine/auth/auth.ts";
import type { Call } from "../grpc-listener.ts";
import { CryptoQueue, type Waiter } from "./crypto-queue.ts";
import { RecentCache } from "./recent-cache.ts";
import { type Claims, isRevoked, type Login, loginOf, signatureOf, type Tokens, tokenOf } from "./tokens.ts";

export interface JwtSettings {
  readonly algorithm: string;
  /** Null on a member that only verifies tokens. */
  readonly signingKey: KeyObject | null;
  readonly verificationKey: KeyObject;
  readonly ttlMs: number;
}

interface Verified extends Claims {
  readonly token: string;
  readonly expiresAt: number;
  /** The `login` claim. */
  readonly proof: string | undefined;
  /** The user's credentials. Set once `proof` has been verified against them. */
  login?: Login;
}

/** Marks the `login` claims that Quorate issues, because other issuers may use a claim of the same name. */
const PROOF_PREFIX = "quorate:";
const CACHED_TOKENS = 5_000;
const MAX_QUEUED = 1_000;

export class JwtTokens implements Tokens {
  readonly #clock: Pick<Clock, "wallClock">;
  readonly #settings: JwtSettings;
  readonly #queue = new CryptoQueue<Verified | null>(MAX_QUEUED);
  readonly #verified = new RecentCache<Verified>(CACHED_TOKENS);
  /**
   * The verified claims of each call. They are kept separately because a stream can outlive its token's cache entry.
   */
  readonly #byCall = new WeakMap<Call, Verified>();

  constructor(clock: Pick<Clock, "wallClock">, settings: JwtSettings) {
    this.#clock = clock;
    this.#settings = settings;
  }

  async issue(auth: AuthRegistry, user: string, call: Call): Promise<string> {
    const { revision } = auth;
    const proof = proofOf(auth, user);
    const { algorithm, signingKey, ttlMs } = this.#settings;
    if (signingKey === null) {
      throw new QuorateError("UNKNOWN", GrpcStatus.unknown, "auth: token signing attempted with verify-only key");
    }
    const run = async (): Promise<Verified> => {
      const { SignJWT } = await import("jose/jwt/sign");
      // Round up, because a token with a short TTL could otherwise expire before its first use.
      const exp = Math.ceil((this.#clock.wallClock() + ttlMs) / 1_000);
      const unsigned = new SignJWT({ exp, login: proof, revision, username: user }).setProtectedHeader({
        alg: algorithm,
        typ: "JWT",
      });
      return { token: await unsigned.sign(signingKey), user, revision, proof, expiresAt: exp * 1_000 };
    };
    const issued = await new Promise<Verified | null>((resolve, reject) => {
      this.#queue.submit(call, { id: `sign ${revision} ${proof} ${user}`, user, run }, { resolve, reject });
    });
    return (issued as Verified).token;
  }

  /**
   * Binds the cached claims of the call's token to the call. Returns false if the token is not cached and has to go
   * through `verify` first. Returns true for a call without a token.
   */
  bindCached(call: Call): boolean {
    const token = tokenOf(call);
    if (token === "") return true;
    const claims = this.#verified.get(token);
    if (claims !== undefined) this.#byCall.set(call, claims);
    return claims !== undefined;
  }

  /**
   * Verifies the call's token and binds its claims to the call. Resolves even if the token is invalid, because some
   * methods need no token.
   */
  verify(call: Call, waiter: Waiter<void>): void {
    const token = tokenOf(call);
    const resolve = (claims: Verified | null): void => {
      if (claims !== null) {
        // The claims are cached only at this point, so that a later call cannot overtake the calls that waited.
        this.#verified.set(token, claims);
        this.#byCall.set(call, claims);
      }
      waiter.resolve();
    };
    const task = { id: `verify ${token}`, user: null, run: () => this.#decode(token) };
    this.#queue.submit(call, task, { resolve, reject: waiter.reject });
  }

  claimsOf(auth: AuthRegistry, _token: string, call: Call): Claims | null {
    const claims = this.#byCall.get(call);
    if (claims === undefined || claims.expiresAt <= this.#clock.wallClock()) return null;
    if (claims.proof !== undefined && claims.login === undefined) {
      if (claims.proof !== proofOf(auth, claims.user)) return null;
      claims.login = loginOf(auth, claims.user);
    }
    return isRevoked(auth, claims) ? null : claims;
  }

  async #decode(token: string): Promise<Verified | null> {
    const { jwtVerify } = await import("jose/jwt/verify");
    const { algorithm, verificationKey } = this.#settings;
    const options = { algorithms: [algorithm], currentDate: new Date(this.#clock.wallClock()) };
    const result = await jwtVerify(token, verificationKey, options).catch(() => null);
    if (result === null) return null;
    const { username, revision, login, exp = Number.POSITIVE_INFINITY } = result.payload;
    if (!isUserName(username) || typeof revision !== "number") return null;
    const proof = typeof login === "string" && login.startsWith(PROOF_PREFIX) ? login : undefined;
    return { token, user: username, revision, proof, expiresAt: exp * 1_000 };
  }
}

/**
 * Computes the `login` claim. The signed text contains a space, which a simple token's never does, so the claim cannot
 * be reused as a simple token's signature.
 */
function proofOf(auth: AuthRegistry, user: string): string {
  return PROOF_PREFIX + signatureOf(auth, user, `jwt ${user}`);
}
