/** Obtains a link's client of the other store, and closes those that the link owns. */
import type { OperationContext } from "../../../client/context/operation-context.ts";
import type { Kv } from "../../../client/kv/kv.ts";
import { invalidArgument, type Rule } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { Site } from "../site.ts";

/** A client with a key-value store: from `start()`, or from the `connect()` of `quorate` or `quorate/postgres`. */
export interface ReplicaClient {
  readonly kv: Kv;
  close(): Promise<void>;
}

type Dial = () => ReplicaClient | Promise<ReplicaClient>;

export const validClient: Rule = is.objectWith(
  'a client from await start(), or from the connect() of "quorate" or "quorate/postgres"',
  "kv",
  "close",
);
const validRemote: Rule = is.objectWith(
  "a function that connects, such as () => connect(url), or a client",
  "kv",
  "close",
);

export class Remote {
  readonly #source: ReplicaClient | Dial;
  readonly #local: Site;
  #owned: ReplicaClient | null = null;

  /** @throws QuorateError `INVALID_ARGUMENT` */
  constructor(source: ReplicaClient | Dial, local: Site) {
    this.#source = source;
    this.#local = local;
    if (typeof source !== "function") this.#siteOf(validRemote(source, "replica.sync", "remote"));
  }

  /** Calls the application's function, and replaces the previous client. One that arrives after `attempt` has ended is closed. */
  async connect(attempt: OperationContext): Promise<Site> {
    const source = this.#source;
    if (typeof source !== "function") return this.#siteOf(source);
    const client = validClient(await source(), "replica.sync", "the function's result");
    const site = this.#siteOf(client);
    // The function may return one client every time, so the previous one is closed only now.
    if (client === this.#owned) return site;
    const unused = attempt.isDone ? client : this.#owned;
    if (unused !== client) this.#owned = client;
    void unused?.close().catch(() => undefined);
    // After a pause of the process, the deadline has passed before its timer fires.
    attempt.throwIfDone();
    return site;
  }

  async close(): Promise<void> {
    const client = this.#owned;
    this.#owned = null;
    await client?.close();
  }

  #siteOf({ kv }: ReplicaClient): Site {
    if (kv.store === this.#local.kv.store) {
      throw invalidArgument("replica.sync: the remote is this replica's own client: give a client of another store");
    }
    return new Site(kv, this.#local.prefix);
  }
}
