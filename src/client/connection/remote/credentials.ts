import { GrpcStatus, type QuorateError } from "../../../errors.ts";
import { authenticate } from "../../../shared/wire/methods.ts";
import type { OperationContext } from "../../context/operation-context.ts";
import { CallFailure, type Channel } from "../channel.ts";
import { storeErrors } from "../errors.ts";
import type { Connected } from "./member.ts";
import type { UserCredentials } from "./options.ts";

/**
 * Who this store is, for clusters that ask: a user's name and password, exchanged for a token that all calls carry.
 * A token ends (etcd's simple ones after five minutes without use, at each member by itself): when a member does not
 * take it any more it is exchanged anew, once for all calls that wait for it.
 *
 * A cluster without authentication takes everybody: no token is sent then.
 */
export class Credentials {
  readonly #user: UserCredentials | null;
  /** "": none is needed, or there is no user. */
  #token: string | null;
  /** By channel, so that a member that does not respond delays no login at another. */
  readonly #logins = new Map<Channel, Promise<string>>();

  constructor(user: UserCredentials | null) {
    this.#user = user;
    this.#token = user === null ? "" : null;
  }

  /** What was exchanged last; null: nothing yet, or it is not taken any more. */
  get token(): string | null {
    return this.#token;
  }

  get hasUser(): boolean {
    return this.#user !== null;
  }

  /**
   * The token to send to any member; `connected` is asked if there is none.
   * @param timeoutMs for the login, unless one is already in flight on that channel
   * @throws QuorateError UNAUTHENTICATED if the user or its password is wrong; CallFailure if the exchange failed
   */
  async tokenFor(
    { channel }: Pick<Connected, "channel">,
    ctx: Pick<OperationContext, "race">,
    timeoutMs: number,
  ): Promise<string> {
    return this.#token ?? (await ctx.race(this.#sharedLogin(channel, timeoutMs)));
  }

  /** A member does not take this one. @throws QuorateError UNAUTHENTICATED if there is no user to get another for */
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
   * Whether the call was denied because authentication was enabled after the last login attempt. Without a token, the cluster
   * takes the client certificate's common name as the user instead of asking for a login.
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
    const user = this.#user as UserCredentials;
    try {
      const { token } = await channel.call(authenticate, user, { timeoutMs });
      this.#token = token;
    } catch (error) {
      if (!(error instanceof CallFailure)) throw error;
      if (error.code === "AUTH_NOT_ENABLED") this.#token = "";
      else if (isLoginRejected(error))
        throw storeErrors.unauthenticated(`user ${JSON.stringify(user.name)}: ${error.message}`, error);
      else throw error;
    }
    return this.#token;
  }
}

/** A login serves all calls that wait for it, so a store gives it this long even if the call that starts it has less. */
export const MIN_LOGIN_MS = 5_000;

/** Beside its own text for a wrong password, etcd sends raw ones as of unknown status: `auth: ...`. */
function isLoginRejected(failure: CallFailure): boolean {
  return (
    failure.code === "AUTH_FAILED" ||
    failure.code === "USER_NOT_FOUND" ||
    failure.status === GrpcStatus.unauthenticated ||
    failure.status === GrpcStatus.permissionDenied ||
    failure.message.startsWith("auth: ")
  );
}
