/** One of a link's two stores, for the time between two failures. It limits each request, and names the store in errors. */
import type { CallOptions } from "../../../client/connection/store.ts";
import { hasCode, OperationContext } from "../../../client/context/operation-context.ts";
import type { QuorateError } from "../../../errors.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import { inContext, stalled } from "../errors.ts";
import { pathOf } from "../layout.ts";
import type { Site } from "../site.ts";
import type { Pace } from "./pace.ts";
import { TokenChain } from "./token-chain.ts";

/** A wait of this length is reported, but continues. */
export const STALL_MS = 10_000;
/** Forgetting an echo only costs a read. */
const MAX_ECHOES = 10_000;

/** What both ends share. */
export interface LinkRun {
  /** Ends with the first failure. */
  readonly ctx: OperationContext;
  readonly timeoutMs: number;
  /** The bytes of records to have in flight. */
  readonly batches: Pace;
  /** Reports a wait that has lasted `STALL_MS`. */
  onStall(error: QuorateError): void;
  /** Reports records that are left out, while the others continue. */
  onSkipped(error: QuorateError, paths: readonly ByteString[]): void;
}

export class LinkEnd {
  readonly site: Site;
  readonly run: LinkRun;
  readonly name: "the local store" | "the remote store";
  readonly tokens: TokenChain = new TokenChain();
  /** The number of keys to list in one request. */
  readonly pages: Pace;
  /** Known once the feed is open. */
  atStart = { clusterId: 0n, keys: 0 };
  /** Versions that the link has copied here unchanged. The watch need not send them back. */
  readonly #echoes = new Set<ByteString>();

  constructor(site: Site, run: LinkRun, name: LinkEnd["name"], pages: Pace) {
    this.pages = pages;
    this.site = site;
    this.run = run;
    this.name = name;
  }

  async request<T>(send: (options: CallOptions, ctx: OperationContext) => Promise<T>): Promise<T> {
    const { store } = this.site.kv;
    const { clock } = store;
    using ctx = new OperationContext(clock, { timeoutMs: this.run.timeoutMs }, this.run.ctx);
    const timer = clock.after(STALL_MS, () => {
      const { state } = store;
      const cause = "error" in state && state.error !== null ? ` (${state.error.message})` : "";
      this.run.onStall(stalled(`${this.name} has not responded for ${STALL_MS / 1_000} s${cause}`));
    });
    try {
      return await ctx.race(send(ctx.callOptions(), ctx));
    } catch (error) {
      // A write that used up its time must not be sent again unchanged, as one with a lost response is.
      const isLate = ctx.remainingMs < 1 && hasCode(error, "OUTCOME_UNKNOWN");
      throw inContext(this.name, isLate ? stalled(`a write took more than ${this.run.timeoutMs} ms`) : error);
    } finally {
      timer.cancel();
    }
  }

  /** Lists as many keys as the pace allows. */
  async page<T>(
    list: (limit: number, options: CallOptions) => Promise<T[]>,
  ): Promise<{ readonly keys: T[]; readonly isFull: boolean }> {
    const { limit } = this.pages;
    try {
      const keys = await this.pages.measure(
        limit,
        () => this.request((call) => list(limit, call)),
        ({ length }) => length,
      );
      return { keys, isFull: keys.length >= limit };
    } catch (error) {
      if (limit === 1 || !hasCode(error, "RESPONSE_TOO_LARGE")) throw error;
      return await this.page(list);
    }
  }

  skipUnreadable(key: ByteString): void {
    this.run.onSkipped(inContext(this.name, this.site.unreadable(key)), [pathOf(key)]);
  }

  expectEcho(key: ByteString): void {
    if (this.#echoes.size >= MAX_ECHOES) this.#echoes.clear();
    this.#echoes.add(key);
  }

  isEcho(key: ByteString): boolean {
    return this.#echoes.delete(key);
  }
}
