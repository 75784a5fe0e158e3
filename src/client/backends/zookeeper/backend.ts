/** Connects to an ensemble, replaces lost sessions, and maps names to the recipes. */
import { warnOnce } from "../../../shared/arguments/warning.ts";
import { hasCode, isRetryable, type OperationContext } from "../../context/operation-context.ts";
import type { Capabilities } from "../../coordination/capabilities.ts";
import type { Backend, CounterDriver, ElectionDriver, LockDriver } from "../../drivers/driver.ts";
import { authFailed } from "../../drivers/errors.ts";
import { describeNamed } from "../../kv/names.ts";
import { zooKeeperCapabilities } from "./capabilities.ts";
import type { Connection } from "./connection.ts";
import type { Context } from "./context.ts";
import { type UpdateQueues, ZooKeeperCounter } from "./counter.ts";
import { pathOf, type ZooKeeperDialect } from "./layout.ts";
import { electionDriver, lockDriver } from "./lock.ts";
import { CreateMode, Permission, Status } from "./protocol.ts";
import { SemaphoreClaim } from "./semaphore.ts";
import { RETRY_DELAY_MS, Session, type SessionSettings } from "./session.ts";
import { createPath } from "./znodes.ts";

export interface Settings extends SessionSettings {
  readonly dialect: ZooKeeperDialect;
  /** A path such as `/app`, or empty. */
  readonly chroot: string;
}

export class ZooKeeperBackend implements Backend, Context {
  readonly dialect: ZooKeeperDialect;
  readonly #settings: Settings;
  readonly #counterQueues: UpdateQueues = new Map();
  #session: Session;
  /** The last lost session, whose connection may still be closing. */
  #previous: Session | null = null;
  #closed = false;

  constructor(settings: Settings) {
    this.dialect = settings.dialect;
    this.#settings = settings;
    this.#session = new Session(settings);
  }

  get capabilities(): Capabilities {
    return zooKeeperCapabilities(this.#session.ttlMs);
  }

  /**
   * Connects and checks access to the root znode. Retries transient failures until `ctx` ends, because servers refuse
   * connections during a leader election.
   */
  async open(ctx: OperationContext, recordCause: (cause: unknown) => void): Promise<this> {
    try {
      for (;;) {
        try {
          await ctx.race(this.#checkRoot(await ctx.race(this.session().connect())));
          return this;
        } catch (error) {
          if (ctx.isDone || !isRetryable(error)) throw error;
          recordCause(error);
        }
        await ctx.sleep(RETRY_DELAY_MS);
      }
    } catch (error) {
      await this.close(ctx);
      throw error;
    }
  }

  session(): Session {
    if (this.#session.ended && !this.#closed) {
      this.#previous = this.#session;
      this.#session = new Session({ ...this.#settings, ttlMs: this.#previous.ttlMs });
    }
    return this.#session;
  }

  lock(name: string): LockDriver {
    return lockDriver(this, this.#path(name), "lock");
  }

  readWriteLock(name: string): { read: LockDriver; write: LockDriver } {
    const path = this.#path(name);
    return { read: lockDriver(this, path, "read"), write: lockDriver(this, path, "write") };
  }

  semaphore(name: string, permits: number): LockDriver {
    const path = this.#path(name);
    return { claim: (request) => new SemaphoreClaim(this, path, permits, request) };
  }

  election(name: string): ElectionDriver {
    return electionDriver(this, this.#path(name));
  }

  counter(name: string): CounterDriver {
    return new ZooKeeperCounter(this, this.#counterQueues, this.#path(name), describeNamed("counter", name));
  }

  async close(ctx: OperationContext): Promise<void> {
    this.#closed = true;
    await Promise.all([this.#session.close(ctx), this.#previous?.close(ctx)]);
  }

  #path(name: string): string {
    if (name.startsWith("/")) {
      const message =
        'on ZooKeeper the name "a" is the znode /a, and "/a" is a different name: omit the leading slash to exclude native clients';
      warnOnce(message, "QUORATE_ZOOKEEPER_NAME");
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
