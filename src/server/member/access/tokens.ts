/** The interface of the token types that `--auth-token` selects. */
import { createHmac } from "node:crypto";
import { etcdErrors } from "../../../shared/wire/etcd-errors.ts";
import type { AuthRegistry } from "../../state-machine/auth/auth.ts";
import type { Call } from "../grpc-listener.ts";

export interface Claims {
  readonly user: string;
  /** The auth revision at which the token was issued. Absent if the token outlives changes to users and roles. */
  readonly revision?: number;
  /** The credentials with which the user logged in. Absent in a JWT that was issued elsewhere. */
  readonly login?: Login;
}

/**
 * The credentials at the time of a login. The login is revoked by a password change, the user's deletion, or a new
 * secret.
 */
export interface Login {
  readonly secret: string;
  /** The password hash. */
  readonly password: string | null;
}

export function loginOf(auth: AuthRegistry, user: string): Login {
  return { secret: auth.secret, password: auth.passwordOf(user) };
}

export function isRevoked(auth: AuthRegistry, { user, login }: Claims): boolean {
  return login !== undefined && (login.secret !== auth.secret || login.password !== auth.passwordOf(user));
}

/** Signs the text together with the user's password hash, without revealing the hash. */
export function signatureOf(auth: AuthRegistry, user: string, text: string): string {
  return createHmac("sha256", auth.secret)
    .update(`${text}.${auth.passwordOf(user)}`)
    .digest("base64url");
}

export interface Tokens {
  issue(auth: AuthRegistry, user: string, call: Call): Promise<string>;
  /** Returns the token's claims, or null if the token is invalid or has expired. */
  claimsOf(auth: AuthRegistry, token: string, call: Call): Claims | null;
}

/** Used if `--auth-token` is empty. Only certificates identify users in that case. */
export const NO_TOKENS: Tokens = {
  issue: () => Promise.reject(etcdErrors.authFailed()),
  claimsOf: () => null,
};

/** The call's token, or "" if it has none. */
export function tokenOf(call: Pick<Call, "metadata">): string {
  const value = call.metadata("token") ?? call.metadata("authorization") ?? "";
  return value.startsWith("Bearer ") ? value.slice("Bearer ".length) : value;
}
