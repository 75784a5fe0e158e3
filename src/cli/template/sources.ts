/**
 * What templates were told of services and keys, kept up to date: a watch for each service, key and prefix that a template
 * asked for while it was rendered last.
 *
 *     begin ─▶ a template asks ─▶ known: told        not known yet: a watch begins, and the text is of no use
 *       ▲                                                                     │
 *       └───────────────────── changed() ◀── its first state, each later one ─┘
 */
import type { Instance } from "../../client/discovery/registry/instance.ts";
import { type Library, type Pairs, watchPairs } from "./backend.ts";
import { watchHostName } from "./host-names.ts";

interface Source {
  /** Null: not known yet. */
  state: unknown;
  isUsed: boolean;
  readonly controller: AbortController;
}

export interface SourceEvents {
  /** Something that was asked for is known, or is another. */
  changed(): void;
  /** It will never be known: the store is closed, or does not let this user look. */
  failed(error: unknown): void;
}

export class Sources implements Disposable {
  readonly #q: Library;
  readonly #events: SourceEvents;
  readonly #sources = new Map<string, Source>();

  constructor(q: Library, events: SourceEvents) {
    this.#q = q;
    this.#events = events;
  }

  /** Templates are about to ask for what they need. */
  beginRender(): void {
    for (const source of this.#sources.values()) source.isUsed = false;
  }

  /** Whether all that they have asked for since is known. */
  get isComplete(): boolean {
    for (const { isUsed, state } of this.#sources.values()) if (isUsed && state === null) return false;
    return true;
  }

  /** They have asked for all: what they did not ask for is watched no longer. */
  dropUnused(): void {
    for (const [name, source] of this.#sources) {
      if (source.isUsed) continue;
      source.controller.abort();
      this.#sources.delete(name);
    }
  }

  /** All instances of a service, in whatever state; null: not known yet. @throws QuorateError if the name is none */
  instances(service: string): readonly Instance[] | null {
    return this.#read(`service ${service}`, async (source) => {
      const { signal } = source.controller;
      for await (const { instances } of this.#q.services.watch(service, { states: "all" }, { signal })) {
        this.#setState(source, instances);
      }
    });
  }

  /** Whether a host name resolves on this machine; null: not known yet. */
  resolves(host: string): boolean | null {
    return this.#read(`host ${host}`, (source) =>
      watchHostName(host, source.controller.signal, (resolves) => this.#setState(source, resolves)),
    );
  }

  /** One key: with it, if it is there. */
  key(key: string): Pairs | null {
    return this.#pairs(key, false);
  }

  /** All keys that begin with a prefix. */
  prefix(prefix: string): Pairs | null {
    return this.#pairs(prefix, true);
  }

  [Symbol.dispose](): void {
    this.beginRender();
    this.dropUnused();
  }

  #pairs(name: string, isPrefix: boolean): Pairs | null {
    return this.#read(`${isPrefix ? "prefix" : "key"} ${name}`, async (source) => {
      for await (const pairs of watchPairs(this.#q, name, isPrefix, source.controller.signal))
        this.#setState(source, pairs);
    });
  }

  /** @param watch tells the source its states, until it is over */
  #read<T>(name: string, watch: (source: Source) => Promise<void>): T | null {
    const existing = this.#sources.get(name);
    if (existing !== undefined) {
      existing.isUsed = true;
      return existing.state as T | null;
    }
    const source: Source = { state: null, isUsed: true, controller: new AbortController() };
    this.#sources.set(name, source);
    watch(source).catch((error: unknown) => {
      if (!source.controller.signal.aborted) this.#events.failed(error);
    });
    return null;
  }

  #setState(source: Source, state: unknown): void {
    source.state = state;
    if (!source.controller.signal.aborted) this.#events.changed();
  }
}
