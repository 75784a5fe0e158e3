/**
 * Caches the data that templates read, and keeps it up to date with one watch for each service, key and prefix used in
 * the last render.
 *
 * A render calls `beginRender()` and then reads its data. The first read of a source starts a watch and returns null,
 * and the output of that render is discarded. The watch calls `changed()` with its initial state and after every
 * update, which triggers another render.
 */
import type { Instance } from "../../client/discovery/registry/instance.ts";
import { type Library, type Pairs, watchPairs } from "./backend.ts";
import { watchHostName } from "./host-names.ts";

interface Source {
  /** Null until the first state is loaded. */
  state: unknown;
  isUsed: boolean;
  readonly controller: AbortController;
}

export interface SourceEvents {
  /** Called when a source is first loaded, and whenever it changes. */
  changed(): void;
  /** Called when a watch fails permanently, for example because the store is closed or denies access. */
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

  /** Marks all sources as unused, before the templates are rendered. */
  beginRender(): void {
    for (const source of this.#sources.values()) source.isUsed = false;
  }

  /** True if every source that was read since `beginRender()` is loaded. */
  get isComplete(): boolean {
    for (const { isUsed, state } of this.#sources.values()) if (isUsed && state === null) return false;
    return true;
  }

  /** Stops watching the sources that were not read since `beginRender()`. */
  dropUnused(): void {
    for (const [name, source] of this.#sources) {
      if (source.isUsed) continue;
      source.controller.abort();
      this.#sources.delete(name);
    }
  }

  /**
   * Returns all instances of a service in any state, or null if they are not loaded yet. An invalid service name is
   * reported through `failed`.
   */
  instances(service: string): readonly Instance[] | null {
    return this.#read(`service ${service}`, async (source) => {
      const { signal } = source.controller;
      for await (const { instances } of this.#q.services.watch(service, { states: "all" }, { signal })) {
        this.#setState(source, instances);
      }
    });
  }

  /** Returns whether a host name resolves on this machine, or null until the first result is available. */
  resolves(host: string): boolean | null {
    return this.#read(`host ${host}`, (source) =>
      watchHostName(host, source.controller.signal, (resolves) => this.#setState(source, resolves)),
    );
  }

  /** Returns a map that contains the key if it exists, or null if it is not loaded yet. */
  key(key: string): Pairs | null {
    return this.#pairs(key, false);
  }

  /** Returns all keys with the prefix, or null if they are not loaded yet. */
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

  /**
   * Returns a source's state, or null if it is not loaded yet. Starts the watch on first use.
   * @param watch updates the source's state until its controller is aborted
   */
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
