/**
 * Checks that all that a link has seen of one store belongs to one history.
 *
 * Every write replaces the store's token, and its event carries the previous one. The events therefore form a chain, which
 * breaks if the store is wiped or restored. A restore can also remove writes that the watch had not delivered yet, which
 * leaves the chain intact. So the token that a read or write has seen must appear in the chain too.
 */
import type { ByteString } from "../../../shared/wire/kv.ts";
import type { Token } from "../site.ts";

export class TokenChain {
  /** The last token that the watch has delivered. */
  last: Token = { value: "", revision: 0 };
  /** The revision of the read at which the chain began. */
  startRevision = 0;
  /** The tokens that requests or the watch of the records have seen, and that are not in the chain yet. */
  readonly unconfirmed: Set<ByteString> = new Set();
  /** For each request in flight, the tokens that have been the last since it was sent. */
  readonly #requests = new Set<Set<ByteString>>();

  /** Returns false if the token does not follow the last one. */
  extend(previous: Token, token: Token): boolean {
    if (previous.value !== this.last.value) return false;
    this.last = token;
    this.unconfirmed.delete(token.value);
    for (const delivered of this.#requests) delivered.add(token.value);
    return true;
  }

  /** Sends a request whose result the link relies on. A result of null shows nothing of the store. */
  async track<T extends { readonly token: ByteString } | null>(send: () => Promise<T>): Promise<T> {
    const delivered = new Set([this.last.value]);
    this.#requests.add(delivered);
    try {
      const result = await send();
      if (result !== null && !delivered.has(result.token)) this.unconfirmed.add(result.token);
      return result;
    } finally {
      this.#requests.delete(delivered);
    }
  }
}
