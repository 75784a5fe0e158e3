/** A client's username and password, which can change while it runs. */

import { currentSecret, type Secret } from "../../client/connection/secret.ts";
import type { ParsedUrl } from "../../client/drivers/url.ts";
import type { Clock } from "../../environment.ts";
import { invalidArgument } from "../../shared/arguments/check.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import type { Connection } from "./connection.ts";
import { warnAbout } from "./errors.ts";
import type { RabbitMqOptions } from "./options.ts";

export interface Credentials {
  readonly username: string;
  readonly password: string;
}

export class Login {
  readonly #username: Secret;
  readonly #password: Secret;
  readonly #refreshMs: number | undefined;
  readonly #clock: Clock;

  constructor(url: ParsedUrl, { username, password, passwordRefreshMs }: RabbitMqOptions, clock: Clock) {
    if (passwordRefreshMs !== undefined && typeof password !== "function") {
      throw invalidArgument(
        "connect: passwordRefreshMs is set, but the password is fixed: give password as a function",
      );
    }
    this.#username = username ?? (url.username || "guest");
    this.#password = password ?? (url.password || "guest");
    this.#refreshMs = passwordRefreshMs;
    this.#clock = clock;
  }

  /** Null if the client's connections can have different users. */
  get fixedUsername(): string | null {
    return typeof this.#username === "string" ? this.#username : null;
  }

  /** @throws QuorateError `AUTH_FAILED` if a function fails */
  async current(): Promise<Credentials> {
    const [username, password] = await Promise.all([
      currentSecret(this.#username, "username", nodeClock),
      currentSecret(this.#password, "password", nodeClock),
    ]);
    return { username, password };
  }

  /** With `passwordRefreshMs`, sends each new token on the connection, whose permissions expire with its token. */
  keepCurrent(connection: Connection, sent: Credentials): void {
    if (this.#refreshMs !== undefined) nodeClock.after(this.#refreshMs, () => void this.#refresh(connection, sent));
  }

  async #refresh(connection: Connection, sent: Credentials): Promise<void> {
    if (!connection.isOpen) return;
    try {
      const current = await this.current();
      // A connection cannot change its user.
      if (current.username === sent.username && current.password !== sent.password) {
        await connection.updateSecret(current.password);
        sent = current;
      }
    } catch (error) {
      if (!connection.isOpen) return;
      warnAbout(this.#clock, `the connection to ${connection.address}`, "keeps its previous password", error);
    }
    this.keepCurrent(connection, sent);
  }
}
