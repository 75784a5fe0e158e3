import type { Store } from "../connection/store.ts";
import type { FileStorage } from "./storage.ts";

type LoadStorage = () => Promise<FileStorage>;

/** A global symbol, because a store may be passed to another copy of the library. */
const DEFAULT_STORAGE = Symbol.for("quorate.defaultStorage");

/** Gives a store a default storage. `start()` calls this, so that `Quorate` itself needs no file system. */
export function setDefaultStorage(store: Store, load: LoadStorage): void {
  Object.defineProperty(store, DEFAULT_STORAGE, { value: load });
}

/** Returns the function that loads the store's default storage, if it has one. */
export function defaultStorageOf(store: Store): LoadStorage | undefined {
  return (store as { readonly [DEFAULT_STORAGE]?: LoadStorage })[DEFAULT_STORAGE];
}
