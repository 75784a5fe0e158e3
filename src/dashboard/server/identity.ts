import { hasCode } from "../../errors.ts";
import { isUnauthenticated } from "../../incidents/context.ts";
import { awaitsLeaderForLogin, describeTimeout, endpointsIn } from "../../incidents/outage.ts";
import { connect, type Quorate, QuorateError, type RemoteStore, type Store } from "../../index.ts";
import { HttpError } from "./http.ts";
import type { Connection } from "./route.ts";
import { type KeyRange, readWritableRanges } from "./write-permissions.ts";

const RECHECK_MS = 2_000;
const PERMISSIONS_MS = 30_000;
const MIN_PROBE_MS = 5_000;
const OUTAGE_MS = 3_000;

/** One set of credentials (possibly none), its lazily connected client, and whether the cluster accepts it. */
export class Identity {
  /**
   * The connection settings. Undefined if the application supplied the client, which the application must then close.
   */
  readonly connection: Connection | undefined;
  readonly #open: () => Promise<Quorate>;
  readonly #closing = new AbortController();
  #client: Promise<Quorate> | undefined;
  #checking: Promise<boolean> | undefined;
  #acceptedAt: number | undefined;
  #writable: readonly KeyRange[] | undefined;
  #writableAt = Number.NEGATIVE_INFINITY;

  constructor(source: Connection | Quorate) {
    const { signal } = this.#closing;
    this.connection = "store" in source ? undefined : source;
    this.#open = async () =>
      "store" in source ? source : await connect(source.endpoints, { ...source.options, signal });
  }

  async client(): Promise<Quorate> {
    if (this.#closing.signal.aborted) throw new HttpError(503, "CLOSED", "the dashboard is closed");
    this.#client ??= this.#open().catch((error: unknown) => {
      this.#client = undefined;
      throw error;
    });
    return await this.#client;
  }

  /**
   * Returns whether the cluster accepts the credentials. After the first success, the check is repeated in the
   * background, so that the cluster status page stays available during an outage. The cluster still authorizes every
   * read and write.
   */
  async isAccepted(): Promise<boolean> {
    if (this.#acceptedAt === undefined) return await this.check();
    if (performance.now() - this.#acceptedAt > RECHECK_MS) this.check().catch(() => undefined);
    return true;
  }

  /** Asks the cluster whether it accepts the credentials. */
  check(): Promise<boolean> {
    this.#checking ??= this.#probe().finally(() => {
      this.#checking = undefined;
    });
    return this.#checking;
  }

  /** Returns where the user may write, or undefined if that is everywhere or unknown. A failed read keeps the last result. */
  async writable(): Promise<readonly KeyRange[] | undefined> {
    const name = this.connection?.options.user?.name;
    if (name !== undefined && performance.now() - this.#writableAt > PERMISSIONS_MS) {
      this.#writableAt = performance.now();
      this.#writable = await readWritableRanges(await this.client(), name).catch(() => this.#writable);
    }
    return this.#writable;
  }

  /** Records that the cluster refused the credentials. */
  markRefused(): void {
    this.#acceptedAt = undefined;
  }

  async close(): Promise<void> {
    this.#closing.abort();
    if (this.connection !== undefined) await (await this.#client?.catch(() => undefined))?.close();
  }

  async #probe(): Promise<boolean> {
    // The timeout must also cover the login that the probe triggers.
    const timeoutMs = Math.max(MIN_PROBE_MS, this.connection?.options.timeoutMs ?? 0);
    try {
      await (await this.client()).kv.get("quorate-dashboard-probe", { consistency: "serializable", timeoutMs });
    } catch (error) {
      if (isUnauthenticated(error)) {
        this.markRefused();
        return false;
      }
      // The store's own message would name the probe's key.
      if (hasCode(error, "TIMEOUT", "NO_LEADER"))
        throw new HttpError(
          503,
          "TIMEOUT",
          describeTimeout(await this.#client, timeoutMs) + (await this.#describeOutage()),
        );
      if (hasCode(error, "UNAVAILABLE")) throw this.#unavailable(error);
      // PERMISSION_DENIED means that the credentials were accepted, because the cluster checks permissions only for
      // authenticated users.
      if (!(error instanceof QuorateError && error.code === "PERMISSION_DENIED")) throw error;
    }
    this.#acceptedAt = performance.now();
    return true;
  }

  /** With the code `LOGIN_UNAVAILABLE`, the browser shows the login form. */
  #unavailable(error: QuorateError): Error {
    const endpoints = endpointsIn(error);
    if (endpoints === undefined) return error;
    if (!awaitsLeaderForLogin(error))
      return new HttpError(503, "UNAVAILABLE", `no member can be reached: ${endpoints}`);
    const hasForm = this.connection !== undefined && this.connection.options.user === undefined;
    const problem = `the cluster has no leader, which a login needs: ${endpoints}`;
    return new HttpError(503, hasForm ? "LOGIN_UNAVAILABLE" : "UNAVAILABLE", problem);
  }

  /** A login needs a quorum, so a visitor who has none can learn only from its error which members are down. */
  async #describeOutage(): Promise<string> {
    const { store }: { store: Store & Partial<Pick<RemoteStore, "clusterStatus">> } = await this.client();
    const status = await store.clusterStatus?.({ timeoutMs: OUTAGE_MS }).catch(() => undefined);
    if (status?.withoutLogin !== true) return "";
    const down = status.members.filter(({ error }) => error !== null).map(({ name, id }) => name || id);
    return `. It has no leader, which a login needs${down.length > 0 ? `. Unreachable: ${down.join(", ")}` : ""}`;
  }
}
