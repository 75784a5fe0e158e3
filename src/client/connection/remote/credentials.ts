import type { Clock } from "../../../environment.ts";
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { loginHint } from "../../../shared/arguments/secret-text.ts";
import { authenticate } from "../../../shared/wire/methods.ts";
import type { OperationContext } from "../../context/operation-context.ts";
import { CallFailure, type Channel } from "../channel.ts";
import { storeErrors } from "../errors.ts";
import { currentSecret } from "../secret.ts";
import type { Connected } from "./member.ts";
import type { UserOptions } from "./options.ts";

/**
 * Exchanges a username and password for the auth token that every call carries. Tokens expire: each etcd member drops a
 * simple token after five minutes without use. When a member rejects the token, the store logs in again, and the
 * waiting calls share that login.
 *
 * If the cluster has authentication disabled, no token is sent.
 */
export class Credentials {
  readonly #user: UserOptions | null;
  /** The current token. Empty if authentication is disabled or no user is configured, and null if a login is needed. */
  #token: string | null;
  /**
   * The logins in flight. They are tracked per channel, so that an unresponsive member does not delay a login on
   * another.
   */
  readonly #logins = new Map<Channel, Promise<string>>();
  readonly #clock: Clock;
  #hasLoggedIn = false;

  constructor(user: UserOptions | null, clock: Clock) {
    this.#clock = clock;
    this.#user = user;
    this.#token = user === null ? "" : null;
  }

  /** The token from the last login. Empty if none is needed, and null before the first login or after a rejection. */
  get token(): string | null {
    return this.#token;
  }

  get hasUser(): boolean {
    return this.#user !== null;
  }

  /**
   * Returns the token, which can be sent to any member. If there is none, logs in on the given channel first.
   * @param timeoutMs the login's timeout, unless a login is already in flight on that channel
   * @throws QuorateError UNAUTHENTICATED if the username or password is wrong; CallFailure if the login call failed
   */
  async tokenFor(
    { channel }: Pick<Connected, "channel">,
    ctx: Pick<OperationContext, "race">,
    timeoutMs: number,
  ): Promise<string> {
    return this.#token ?? (await ctx.race(this.#sharedLogin(channel, timeoutMs)));
  }

  /**
   * Discards a token that a member rejected, unless it has already been replaced.
   * @throws QuorateError UNAUTHENTICATED if no user is configured
   */
  onTokenRejected(token: string, failure: QuorateError): void {
    if (this.#user === null) {
      throw storeErrors.unauthenticated(
        `the cluster requires authentication (${failure.message}): provide a username and password`,
        failure,
      );
    }
    if (this.#token === token) this.#token = null;
  }

  /**
   * Returns true if the call may have been denied because authentication was enabled after the last login attempt. For
   * a request without a token, the cluster uses the client certificate's common name as the user instead of asking for
   * a login.
   */
  mayNeedLogin(token: string | null, { code }: QuorateError): boolean {
    return this.#user !== null && token === "" && (code === "PERMISSION_DENIED" || code === "USER_NOT_FOUND");
  }

  /** Forgets the token, because the cluster that issued it was replaced. */
  reset(): void {
    if (this.#user !== null) this.#token = null;
  }

  #sharedLogin(channel: Channel, timeoutMs: number): Promise<string> {
    const login =
      this.#logins.get(channel) ?? this.#login(channel, timeoutMs).finally(() => this.#logins.delete(channel));
    this.#logins.set(channel, login);
    return login;
  }

  async #login(channel: Channel, timeoutMs: number): Promise<string> {
    const { name, password: secret } = this.#user as UserOptions;
    const refuse = (cause: Error, hint = ""): never => {
      // The cluster and the function cannot change at the same instant, and consumers must outlast the interval.
      const retryable = this.#hasLoggedIn && typeof secret === "function";
      const message = `user ${JSON.stringify(name)}: ${cause.message}${hint}`;
      throw new QuorateError("UNAUTHENTICATED", GrpcStatus.unauthenticated, message, { cause, retryable });
    };
    const password =
      typeof secret === "string" ? secret : await currentSecret(secret, "user.password", this.#clock).catch(refuse);
    try {
      const { token } = await channel.call(authenticate, { name, password }, { timeoutMs });
      this.#token = token;
      this.#hasLoggedIn = true;
    } catch (error) {
      if (!(error instanceof CallFailure)) throw error;
      if (error.code === "AUTH_NOT_ENABLED") this.#token = "";
      else if (isLoginRejected(error)) return refuse(error, loginHint(password));
      else throw error;
    }
    return this.#token;
  }
}

/** Whether a login failed with a password function that has worked before. */
export function awaitsNewPassword(error: unknown): boolean {
  return error instanceof QuorateError && error.code === "UNAUTHENTICATED" && error.retryable;
}

/**
 * The minimum timeout of a login. All waiting calls share the login, so it gets this long even if the call that starts
 * it has less time left.
 */
export const MIN_LOGIN_MS = 5_000;

/**
 * Returns true if the member rejected the credentials. Besides its standard wrong-password error, etcd sends raw `auth:
 * ...` errors with the status UNKNOWN.
 */
function isLoginRejected(failure: CallFailure): boolean {
  return (
    failure.code === "AUTH_FAILED" ||
    failure.code === "USER_NOT_FOUND" ||
    failure.status === GrpcStatus.unauthenticated ||
    failure.status === GrpcStatus.permissionDenied ||
    failure.message.startsWith("auth: ")
  );
}
