/** Connects to an ensemble, and maps names to the recipes. */

import type { ProgressMonitor } from "../../client/connection/progress-monitor.ts";
import { hasCode, isRetryable, type OperationContext } from "../../client/context/operation-context.ts";
import type { Capabilities } from "../../client/coordination/capabilities.ts";
import type { Backend, CounterDriver, ElectionDriver, LockDriver } from "../../client/drivers/driver.ts";
import { authFailed, unavailable } from "../../client/drivers/errors.ts";
import { describeNamed } from "../../client/kv/names.ts";
import { invalidArgument } from "../../shared/arguments/check.ts";
import { zooKeeperCapabilities } from "./capabilities.ts";
import type { Connection } from "./connection.ts";
import type { Context } from "./context.ts";
import { type UpdateQueues, ZooKeeperCounter } from "./counter.ts";
import { pathOf, type ZooKeeperDialect } from "./layout.ts";
import { electionDriver, lockDriver } from "./lock.ts";
import { CreateMode, Permission, Status } from "./protocol.ts";
import { SemaphoreClaim } from "./semaphore.ts";
import type { SessionSettings } from "./session.ts";
import { Sessions } from "./sessions.ts";
import { semaphoreContenders, semaphoreHolder } from "./status.ts";
import { schemeRemedy, tlsRemedy } from "./transport.ts";
import { createPath } from "./znodes.ts";

const RETRY_DELAY_MS = 100;
/** Each check opens two connections to every server. */
const ATTEMPTS_PER_SCHEME_CHECK = 10;

export interface Settings extends SessionSettings {
  readonly dialect: ZooKeeperDialect;
  /** A path such as `/app`, or empty. */
  readonly chroot: string;
}

export class ZooKeeperBackend implements Backend, Context {
  readonly dialect: ZooKeeperDialect;
  readonly progress: ProgressMonitor;
  readonly sessions: Sessions;
  readonly #settings: Settings;
  readonly #counterQueues: UpdateQueues = new Map();

  constructor(settings: Settings) {
    this.dialect = settings.dialect;
    this.#settings = settings;
    this.progress = settings.progress;
    this.sessions = new Sessions(settings);
  }

  get capabilities(): Capabilities {
    return zooKeeperCapabilities(this.sessions.ttlMs);
  }

  /**
   * Connects and checks access to the root znode. Retries transient failures until `ctx` ends, because servers refuse
   * connections during a leader election.
   */
  async open(ctx: OperationContext, recordCause: (cause: unknown) => void): Promise<this> {
    try {
      for (let attempt = 0; ; attempt++) {
        try {
          await ctx.race(this.#checkRoot(await ctx.race(this.sessions.main().connect())));
          return this;
        } catch (error) {
          if (ctx.isDone || !isRetryable(error)) throw error;
          recordCause(error);
          if (attempt % ATTEMPTS_PER_SCHEME_CHECK === 0) await ctx.race(this.#checkTls(error as Error));
        }
        await ctx.sleep(RETRY_DELAY_MS);
      }
    } catch (error) {
      await this.close(ctx);
      throw error;
    }
  }

  async ping(ctx: OperationContext): Promise<void> {
    try {
      const connection = await ctx.race(this.sessions.main().connect());
      await connection.send(connection.protocol.sync());
    } catch (error) {
      if (!hasCode(error, "AUTH_FAILED", "PERMISSION_DENIED")) throw error;
    }
  }

  /** Accepts every TTL, because the server replaces one that is out of its range. The session then warns. */
  checkTtl(): void {}

  lock(name: string): LockDriver {
    return lockDriver(this, this.#path(name), "lock");
  }

  readWriteLock(name: string): { read: LockDriver; write: LockDriver } {
    const path = this.#path(name);
    return { read: lockDriver(this, path, "read"), write: lockDriver(this, path, "write") };
  }

  semaphore(name: string, permits: number): LockDriver {
    const path = this.#path(name);
    return {
      claim: (request) => new SemaphoreClaim(this, path, permits, request),
      contenders: (ctx) => semaphoreContenders(this, path, permits, ctx),
      holder: (ctx) => semaphoreHolder(this, path, ctx),
    };
  }

  election(name: string): ElectionDriver {
    return electionDriver(this, this.#path(name));
  }

  counter(name: string): CounterDriver {
    return new ZooKeeperCounter(this, this.#counterQueues, this.#path(name), describeNamed("counter", name));
  }

  close(ctx: OperationContext): Promise<void> {
    return this.sessions.close(ctx);
  }

  /** @throws QuorateError `UNAVAILABLE` if the TLS settings fit no server, so that retrying is useless */
  async #checkTls(error: Error): Promise<void> {
    const { servers, encryption } = this.#settings;
    const failures = (error.cause instanceof AggregateError ? error.cause.errors : [error.cause]) as (
      | Error
      | undefined
    )[];
    if (failures.every((failure) => tlsRemedy(failure?.cause) !== undefined)) throw error;
    if (!failures.every((failure) => /during the handshake|does not speak/.test(failure?.message ?? ""))) return;
    const remedies = await Promise.all(servers.map((server) => schemeRemedy(server, encryption !== null)));
    if (remedies.includes(undefined)) return;
    throw unavailable(servers.map(({ address }, index) => `server ${address} ${remedies[index]}`).join("; "), error);
  }

  #path(name: string): string {
    if (name.startsWith("/")) {
      throw invalidArgument(
        `the name ${JSON.stringify(name)} starts with a slash, and would not exclude native clients of that path: omit the slash, because the name "a" is the znode /a`,
      );
    }
    return pathOf(this.#settings.chroot, name);
  }

  /**
   * Creates the chroot if it is missing, or else checks that this client may access it. ZooKeeper accepts any digest
   * password, so only an ACL can reveal a wrong one.
   */
  async #checkRoot(connection: Connection): Promise<void> {
    const { protocol, chroot, credentials } = this.#settings;
    const root = chroot || "/";
    const username = credentials?.split(":")[0];
    try {
      const response = await connection.send(protocol.getAcl(root), Status.noNode);
      if (response === null) return await createPath(connection, chroot, CreateMode.persistent);
      const mayCreate = response.acl.some(
        ({ perms, id }) => id.scheme === "digest" && id.id.split(":")[0] === username && perms & Permission.create,
      );
      if (!mayCreate) return;
      // Creating the same znode twice always fails the transaction, so this tests the permission without storing
      // anything.
      const probe = protocol.create(`${chroot}/~probe`, CreateMode.ephemeral);
      await connection.send(protocol.transaction(root, [probe, probe]), Status.nodeExists, Status.quotaExceeded);
    } catch (error) {
      if (!hasCode(error, "PERMISSION_DENIED")) throw error;
      const client = username === undefined ? "a client without credentials" : `user ${JSON.stringify(username)}`;
      const remedy = "check the username, password and chroot path, and the znode's ACL";
      throw authFailed(`ZooKeeper denied ${client} access to znode ${JSON.stringify(root)}: ${remedy}`, error);
    }
  }
}
