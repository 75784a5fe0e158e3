import type { Store } from "../connection/store.ts";
import type { FileStorage } from "./storage.ts";

/**
 * Maps a store to a function that loads its default storage. `start()` registers the function, so that `Quorate` itself
 * needs no file system.
 */
export const defaultStorages: WeakMap<Store, () => Promise<FileStorage>> = new WeakMap();
